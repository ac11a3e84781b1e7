// Package jsonfault rewrites the type errors of encoding/json to name the JSON path, the value
// and the expected type instead of Go types.
package jsonfault

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxShown is how many bytes of a value an error shows.
const maxShown = 64

// Fault is a JSON value of the wrong type.
type Fault struct {
	// Kind is the value's JSON type, such as "string", "number" or "array".
	Kind string
	// Path locates the value, such as "Checks[1].Port". It is empty for the root.
	Path string
	// Value is the value as written. It is empty for arrays and objects.
	Value string
	// Want describes the expected type.
	Want string
}

// Error returns a message with the same prefix as that of encoding/json.
func (f *Fault) Error() string {
	text := "json: cannot unmarshal " + f.Kind
	if f.Value != "" {
		text += " " + f.Value
	}
	if f.Path != "" {
		text += " into " + f.Path
	}
	return text + ": it must be " + f.Want
}

// Explain converts a type error from decoding text into a [Fault]. It returns any other error, or
// nil, unchanged.
func Explain(err error, text []byte) error {
	var fault *json.UnmarshalTypeError
	if !errors.As(err, &fault) {
		return err
	}
	kind, number, _ := strings.Cut(fault.Value, " ")
	out := &Fault{Kind: kind, Path: fault.Field, Want: want(fault.Type)}
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	decoder.UseNumber()
	var root any
	if decoder.Decode(&root) != nil {
		return out
	}
	var names []string
	if fault.Field != "" {
		names = strings.Split(fault.Field, ".")
	}
	s := search{kind: kind, number: number}
	for depth := range maxDepth {
		if path, value, ok := s.find(root, names, depth); ok {
			out.Path, out.Value = strings.TrimPrefix(path, "."), shown(value)
			break
		}
	}
	return out
}

// maxDepth is the maximum number of nested arrays and maps that [search.find] descends into.
const maxDepth = 8

// search describes the JSON value that caused a type error: its JSON type and, for a number, its
// text.
type search struct{ kind, number string }

// find searches v for the offending value, and returns its full JSON path. names is the field path
// that encoding/json reported.
//
// That field path omits array indexes and map keys, so find tries all of them, up to depth levels
// deep. It also includes the names of embedded structs, which find skips because they are not in
// the JSON.
func (s search) find(v any, names []string, depth int) (path string, value any, ok bool) {
	if len(names) == 0 && kindOf(v) == s.kind && (s.number == "" || s.number == fmt.Sprint(v)) {
		return "", v, true
	}
	switch v := v.(type) {
	case []any:
		for i := 0; i < len(v) && depth > 0; i++ {
			if path, value, ok := s.find(v[i], names, depth-1); ok {
				return fmt.Sprintf("[%d]%s", i, path), value, true
			}
		}
	case map[string]any:
		known := false
		for _, key := range slices.Sorted(maps.Keys(v)) {
			rest, below := names, depth-1
			if len(names) > 0 {
				if !strings.EqualFold(key, names[0]) {
					continue
				}
				known, rest, below = true, names[1:], depth
			}
			if below < 0 {
				break
			}
			if path, value, ok := s.find(v[key], rest, below); ok {
				return "." + key + path, value, true
			}
		}
		if len(names) > 0 && !known {
			return s.find(v, names[1:], depth)
		}
	}
	return "", nil, false
}

func kindOf(v any) string {
	switch v.(type) {
	case string:
		return "string"
	case bool:
		return "bool"
	case json.Number:
		return "number"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "null"
}

func shown(v any) string {
	switch v := v.(type) {
	case string:
		if len(v) > maxShown {
			return strconv.Quote(strings.ToValidUTF8(v[:maxShown], "")) + "…"
		}
		return strconv.Quote(v)
	case bool, json.Number:
		text := fmt.Sprint(v)
		return text[:min(len(text), maxShown)]
	}
	return ""
}

// want describes the JSON values that a Go type accepts.
func want(t reflect.Type) string {
	if t == nil {
		return "a value of a different type"
	}
	if t == reflect.TypeFor[time.Duration]() {
		return `a duration such as "10s"`
	}
	switch t.Kind() {
	case reflect.Pointer:
		return want(t.Elem())
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return "an integer"
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "a non-negative integer"
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return "a Base64 string"
		}
		return "an array"
	case reflect.Struct, reflect.Map:
		return "an object"
	}
	return "a value of a different type"
}
