package cli

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ListFlag collects the values of a flag that may be repeated.
type ListFlag []string

// String implements [flag.Value].
func (l *ListFlag) String() string { return strings.Join(*l, ",") }

// Set adds one value.
func (l *ListFlag) Set(value string) error {
	*l = append(*l, value)
	return nil
}

// MapFlag collects the key=value pairs of a repeatable flag. Later values override earlier ones.
type MapFlag map[string]string

// String implements [flag.Value].
func (m *MapFlag) String() string { return JoinPairs(*m, ",") }

// Set adds one pair.
func (m *MapFlag) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok || key == "" {
		return fmt.Errorf("%q is not of the form key=value", text)
	}
	if *m == nil {
		*m = MapFlag{}
	}
	(*m)[key] = value
	return nil
}

// JoinPairs formats a map as key=value pairs, sorted by key.
func JoinPairs(pairs map[string]string, separator string) string {
	texts := slices.Sorted(maps.Keys(pairs))
	for i, key := range texts {
		texts[i] = key + "=" + pairs[key]
	}
	return strings.Join(texts, separator)
}

// IsSet reports whether a flag was given on the command line.
func IsSet(flags *flag.FlagSet, name string) (given bool) {
	flags.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	return given
}

// closestFlag returns the flag that parseErr is about. If that flag exists, given is true.
// Otherwise meant is the flag with the most similar name, or nil if none is similar.
func closestFlag(flags *flag.FlagSet, parseErr error) (meant *flag.Flag, given bool) {
	_, name, _ := strings.Cut(parseErr.Error(), ": -")
	if f := flags.Lookup(name); f != nil {
		return f, true
	}
	var names []string
	flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	return flags.Lookup(Closest(name, names)), false
}
