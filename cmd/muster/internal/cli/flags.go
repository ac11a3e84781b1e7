package cli

import (
	"flag"
	"fmt"
	"slices"
	"strings"
)

// ListFlag collects the values of a flag that may be repeated.
type ListFlag []string

// String shows the values, for help.
func (l *ListFlag) String() string { return strings.Join(*l, ",") }

// Set adds one value.
func (l *ListFlag) Set(value string) error {
	*l = append(*l, value)
	return nil
}

// MapFlag collects pairs key=value of a flag that may be repeated; of two with
// the same key the later counts.
type MapFlag map[string]string

// String shows the pairs, for help.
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

// JoinPairs writes a map as key=value in the order of the keys.
func JoinPairs(pairs map[string]string, separator string) string {
	texts := make([]string, 0, len(pairs))
	for key := range pairs {
		texts = append(texts, key)
	}
	slices.Sort(texts)
	for i, key := range texts {
		texts[i] = key + "=" + pairs[key]
	}
	return strings.Join(texts, separator)
}

// closestFlag finds the flag that the error of a command line is about, and else the one whose name
// is nearest to an unknown one; nil if none is like it.
func closestFlag(flags *flag.FlagSet, failed error) (meant *flag.Flag, given bool) {
	_, name, _ := strings.Cut(failed.Error(), ": -")
	if f := flags.Lookup(name); f != nil {
		return f, true
	}
	distance := len(name)/3 + 2
	flags.VisitAll(func(f *flag.Flag) {
		d := editDistance(name, f.Name)
		if len(name) > 2 && strings.HasPrefix(f.Name, name) {
			d = 1
		}
		if d < distance {
			meant, distance = f, d
		}
	})
	return meant, false
}
