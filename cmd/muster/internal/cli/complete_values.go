package cli

import (
	"flag"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/watch"
)

// valueCompleter completes a flag value or a positional argument.
type valueCompleter struct {
	word  string
	flags *flag.FlagSet
}

// valueOf returns the candidates for the value of a flag.
func (a *valueCompleter) valueOf(f *flag.Flag) []candidate {
	if value, ok := f.Value.(interface{ choices() []string }); ok {
		return candidates(value.choices())
	}
	placeholder, _ := flag.UnquoteUsage(f)
	if f.Name == "type" && strings.HasSuffix(a.flags.Name(), " watch") {
		return candidates(watch.Types())
	}
	if placeholder == "name" || placeholder == "type" {
		placeholder = f.Name // the flag's name says more than these placeholders
	}
	return a.candidatesFor(placeholder)
}

// candidatesFor returns the completion candidates for a value, given the name that the help text
// uses for the value, such as "file" or "KEY".
func (a *valueCompleter) candidatesFor(placeholder string) []candidate {
	switch placeholder {
	case "file", "directory", "path", "FILE", "PATH", "DIR", "FILE|DIR", "COMMAND":
		return []candidate{{word: anyFile}}
	case "DATA":
		if a.word != "" && a.word[0] == '@' {
			return []candidate{{word: anyFile}}
		}
		return nil
	case "SHELL":
		return candidates(shells())
	case "level":
		return candidates([]string{"trace", "debug", "info", "warn", "error"})
	}
	if a.flags.Lookup("http-addr") == nil {
		return nil
	}
	words, err := a.fromAgent(placeholder)
	if err != nil {
		return nil // completion cannot display errors
	}
	return candidates(words)
}

// fromAgent queries the agent for the keys, services, instances, nodes or datacenters that can be
// given for placeholder.
func (a *valueCompleter) fromAgent(placeholder string) ([]string, error) {
	c := a.connection()
	if placeholder == "key" || placeholder == "KEY" || placeholder == "prefix" || placeholder == "PREFIX" {
		keys, err := c.KV()
		if err != nil {
			return nil, err
		}
		return keys.Keys(a.word, "/")
	}
	client, err := c.Client()
	if err != nil {
		return nil, err
	}
	switch placeholder {
	case "service", "SERVICE", "SERVICE|ID":
		found, _, err := client.Catalog().Services(c.QueryOptions())
		return slices.Sorted(maps.Keys(found)), err
	case "instance":
		found, err := client.Agent().Services()
		return slices.Sorted(maps.Keys(found)), err
	case "node", "NODE":
		found, err := client.Agent().Members(false)
		var names []string
		for _, member := range found {
			names = append(names, member.Name)
		}
		return names, err
	case "datacenter":
		return client.Catalog().Datacenters()
	}
	return nil, nil
}

// connection returns a connection with the flags typed so far and a short timeout.
func (a *valueCompleter) connection() *Connection {
	c := &Connection{timeout: completionTimeout}
	own := flag.NewFlagSet("", flag.ContinueOnError)
	own.SetOutput(io.Discard) // a warning would garble the line that is being typed
	c.DefineServer(own)
	own.VisitAll(func(f *flag.Flag) {
		if given := a.flags.Lookup(f.Name); given != nil {
			_ = f.Value.Set(given.Value.String())
		}
	})
	return c
}

func candidates(words []string) []candidate {
	found := make([]candidate, len(words))
	for i, word := range words {
		found[i].word = word
	}
	return found
}
