package cli

import (
	"flag"
	"slices"
	"strings"
	"unicode"
)

// candidate is a possible completion and its description.
type candidate struct{ word, description string }

// anyFile is a special completion candidate that tells the shell to complete file names itself.
const anyFile = ":files"

// complete returns the completion candidates for the last of words, which are the words after the
// program name. The candidates are derived from the help text of commands and flags, so a new
// command needs no completion code.
func (c *Command) complete(words []string) []candidate {
	before, word := words[:len(words)-1], words[len(words)-1]
	for c.New == nil {
		if len(before) == 0 {
			return withPrefix(c.childCandidates(), word)
		}
		child := c.child(before[0])
		if child == nil {
			return nil
		}
		c, before = child, before[1:]
	}
	flags := flag.NewFlagSet(c.Path, flag.ContinueOnError)
	c.New().Define(flags)
	completer := &valueCompleter{word: word, flags: flags}
	flagWords, args := c.split(flags, before)
	for len(flagWords) > 0 {
		name, value, given := strings.Cut(strings.TrimLeft(flagWords[0], "-"), "=")
		flagWords = flagWords[1:]
		f := flags.Lookup(name)
		if f == nil || isBoolFlag(f) {
			continue
		}
		if !given {
			if len(flagWords) == 0 {
				return withPrefix(completer.valueOf(f), word)
			}
			value, flagWords = flagWords[0], flagWords[1:]
		}
		if _, ok := f.Value.(sharedFlag); ok {
			_ = f.Value.Set(value) // apply connection flags, in order to query the right agent
		}
	}
	if strings.HasPrefix(word, "-") {
		// Offer flags only if a flag is allowed at this position. To find out, append -h, and test
		// whether it is parsed as a flag or as one more argument.
		if _, with := c.split(flags, slices.Concat(before, []string{"-h"})); len(with) <= len(args) {
			return completeFlag(completer, word)
		}
	}
	return withPrefix(completer.candidatesFor(c.placeholder(len(args))), word)
}

// completeFlag completes a flag name, or the value after its equals sign.
func completeFlag(completer *valueCompleter, word string) []candidate {
	name, value, given := strings.Cut(word, "=")
	if given {
		f := completer.flags.Lookup(strings.TrimLeft(name, "-"))
		if f == nil {
			return nil
		}
		completer.word = value
		found := withPrefix(completer.valueOf(f), value)
		for i := range found {
			if found[i].word != anyFile {
				found[i].word = name + "=" + found[i].word
			}
		}
		return found
	}
	dashes := "-"
	if strings.HasPrefix(word, "--") {
		dashes = "--"
	}
	var found []candidate
	completer.flags.VisitAll(func(f *flag.Flag) {
		if _, ignored := f.Value.(ignoredFlag); ignored {
			return
		}
		_, usage := flag.UnquoteUsage(f)
		end := "="
		if isBoolFlag(f) {
			end = ""
		}
		found = append(found, candidate{dashes + f.Name + end, firstSentence(usage)})
	})
	return withPrefix(found, word)
}

func (c *Command) childCandidates() []candidate {
	found := make([]candidate, 0, len(c.Children))
	for _, child := range c.Children {
		found = append(found, candidate{child.Name, child.Summary})
	}
	return found
}

// placeholder returns the name that [Command.Arguments] gives to a positional argument, such as
// "KEY", without brackets or dots. number counts from 0. It returns "" if the command takes no such
// argument.
func (c *Command) placeholder(number int) string {
	names := strings.Fields(c.Arguments)
	if len(names) == 0 {
		return ""
	}
	if number >= len(names) {
		if !strings.Contains(names[len(names)-1], "...") {
			return ""
		}
		number = len(names) - 1
	}
	return strings.Trim(names[number], "[]<>.")
}

// withPrefix returns the printable candidates that start with word.
func withPrefix(all []candidate, word string) []candidate {
	var found []candidate
	for _, c := range all {
		if c.word == anyFile || (strings.HasPrefix(c.word, word) && !strings.ContainsFunc(c.word, unprintable)) {
			found = append(found, c)
		}
	}
	return found
}

func unprintable(r rune) bool { return r == unicode.ReplacementChar || !unicode.IsPrint(r) }

// isFlag reports whether package flag parses word as a flag.
func isFlag(word string) bool { return len(word) > 1 && word[0] == '-' && word != "--" }

// isBoolFlag reports whether a flag needs no value.
func isBoolFlag(f *flag.Flag) bool {
	value, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && value.IsBoolFlag()
}

// firstSentence returns the first sentence of a flag's description, without the period.
func firstSentence(text string) string {
	text = strings.ReplaceAll(text, "\n", " ")
	first, _, _ := strings.Cut(text, ". ")
	return strings.TrimSuffix(first, ".")
}
