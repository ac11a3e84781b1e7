package config

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// File holds the settings of one source by key path. A source is a file, an HCL fragment, the flags
// or the defaults. Keys that the source does not set are absent.
type File map[string]setting

// setting is the value of a key in a source.
type setting struct {
	pos Pos
	// written is the key's path as it was spelled in the source.
	written string
	// old is the deprecated name under which the source set the key, or empty.
	old string
	// value is a string, bool, int, float64, time.Duration, []string, []int,
	// map[string]string, map[string][]string, map[string]time.Duration,
	// map[string]record, []record or *node, depending on the key's type.
	value any
	// elements holds the source position of each list element, and entries that of each map entry.
	// They are needed because a merged list or map can come from several sources.
	elements []Pos
	entries  map[string]Pos
}

// element returns the source position of element i of a list.
func (s setting) element(i int) Pos {
	if i < len(s.elements) {
		return s.elements[i]
	}
	return s.pos
}

// entry returns the source position of the named entry of a map.
func (s setting) entry(name string) Pos {
	if pos, ok := s.entries[name]; ok {
		return pos
	}
	return s.pos
}

// record is one decoded object in a list or map of objects, such as a service, check or watch.
type record struct {
	pos    Pos
	values File
}

// add stores s as the setting of key. If f already has a setting for the key, the two are combined
// by [merged].
func (f File) add(key *Key, s setting) {
	if old, ok := f[key.Path]; ok {
		s = merged(key.Type, old, s)
	}
	f[key.Path] = s
}

// addAll adds each setting of later to f, like [File.add].
func (f File) addAll(later File) {
	for path, s := range later {
		f.add(table.paths[path].key, s)
	}
}

// merge returns the settings of a combined with those of b. Where they conflict, b takes
// precedence.
func merge(a, b File) File {
	out := maps.Clone(a)
	out.addAll(b)
	return out
}

// merged combines setting a with the later setting b. Lists are concatenated, maps are merged by
// key, and any other value is replaced by b's.
//
// The caller must not use a afterwards, because its list is appended to in place. Copying the list
// would take quadratic time for a file with many blocks.
func merged(t Type, a, b setting) setting {
	switch t {
	case Strings:
		b.value = append(a.value.([]string), b.value.([]string)...)
		b.elements = append(a.elements, b.elements...)
	case Objects:
		b.value = append(a.value.([]record), b.value.([]record)...)
	case StringMap:
		b.value = over(a.value.(map[string]string), b.value.(map[string]string))
		b.entries = over(a.entries, b.entries)
	case DurationMap:
		b.value = over(a.value.(map[string]time.Duration), b.value.(map[string]time.Duration))
		b.entries = over(a.entries, b.entries)
	}
	return b
}

func over[V any](a, b map[string]V) map[string]V {
	out := make(map[string]V, len(a)+len(b))
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

// inert reports whether the setting's value leaves the key's feature disabled. See [Key.Inert].
func (s setting) inert(key *Key) bool {
	if key.Inert != nil && s.value == key.Inert {
		return true
	}
	switch v := s.value.(type) {
	case string:
		return v == ""
	case bool:
		return !v && key.Inert == nil
	case int:
		return v == 0 || (v < 0 && key.Range == portRange) // a negative port is disabled
	case float64:
		return v == 0
	case time.Duration:
		return v == 0
	case []string:
		return len(v) == 0
	case map[string]string:
		return len(v) == 0
	case []record:
		return len(v) == 0
	case *node:
		return v.inert()
	}
	return false
}

// fault checks a correctly typed value against the key's Range and OneOf. It returns a description
// of the violation, or "" if the value is valid.
func (k *Key) fault(value any) string {
	switch v := value.(type) {
	case int:
		if r := k.Range; r != nil && (v < r.Min || v > r.Max) {
			return fmt.Sprintf("must be %v, but is %d", r, v)
		}
	case string:
		if v != "" && k.OneOf != nil && !slices.Contains(k.OneOf, v) {
			return oneOf(k.OneOf, v)
		}
	}
	return ""
}

// oneOf returns the error text for a value that is not among the allowed values in all. It suggests
// the most similar allowed value, if one is close.
func oneOf(all []string, text string) string {
	fault := fmt.Sprintf("must be one of %s, but is %q", strings.Join(all, ", "), shorten(text))
	best, distance := "", len(text)/3+1
	for _, candidate := range all {
		if d := editDistance(strings.ToLower(text), strings.ToLower(candidate)); d < distance {
			best, distance = candidate, d
		}
	}
	if best != "" {
		fault += fmt.Sprintf(" (did you mean %q?)", best)
	}
	return fault
}

// String describes the range for an error message, such as "at least 1" or "from 0 to 10".
func (r *Range) String() string {
	switch {
	case r.Min == r.Max:
		return strconv.Itoa(r.Min)
	case r.Max == math.MaxInt:
		return fmt.Sprintf("at least %d", r.Min)
	case r.Min == math.MinInt:
		return fmt.Sprintf("at most %d", r.Max)
	}
	return fmt.Sprintf("from %d to %d", r.Min, r.Max)
}
