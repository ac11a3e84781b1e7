// Package jsonfault rewrites the type errors of encoding/json to name the JSON path, the value
// and the expected type instead of Go types.
package jsonfault

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/text/wording"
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
//
// A nested type that decodes itself must implement UnmarshalJSONFrom, and not UnmarshalJSON.
// Otherwise the path in its errors lacks the fields that contain the value.
func Explain(err error, text []byte) error {
	fault, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err
	}
	if corrupt, ok := errors.AsType[base64.CorruptInputError](fault.Err); ok {
		return corrupt // Consul-compatible, and does not show a value that may be a secret
	}
	kind, _, _ := strings.Cut(fault.Value, " ")
	out := &Fault{Kind: kind, Path: fault.Field, Want: want(fault.Type)}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var root any
	if decoder.Decode(&root) != nil {
		return out
	}
	steps := ""
	if fault.Field != "" {
		steps = "." + fault.Field
	}
	if path, value, ok := find(root, steps, kind); ok {
		out.Path, out.Value = strings.TrimPrefix(path, "."), shown(value)
	}
	return out
}

// find returns the value of the given JSON kind that steps lead to from v, and that value's path.
//
// encoding/json writes each step as a dot and an array index or an escaped key, as in ".Tags.1". A key
// can itself contain dots, so find tries each key with which the steps begin.
func find(v any, steps, kind string) (path string, value any, ok bool) {
	if steps == "" {
		return "", v, kindOf(v) == kind
	}
	switch v := v.(type) {
	case []any:
		index, _, _ := strings.Cut(steps[1:], ".")
		if i, err := strconv.Atoi(index); err == nil && i >= 0 && i < len(v) {
			path, value, ok = find(v[i], steps[1+len(index):], kind)
			return "[" + index + "]" + path, value, ok
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			escaped := jsontext.Pointer("").AppendToken(key)[1:]
			rest, ok := strings.CutPrefix(steps[1:], string(escaped))
			if !ok || (rest != "" && rest[0] != '.') {
				continue
			}
			if path, value, ok := find(v[key], rest, kind); ok {
				return "." + key + path, value, true
			}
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
			return strconv.Quote(wording.ValidStart(v, maxShown)) + "…"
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
	switch t {
	case nil:
		return "a value of a different type"
	case reflect.TypeFor[time.Duration]():
		return `a duration such as "10s"`
	case reflect.TypeFor[time.Time]():
		return `a time such as "2027-01-31T12:00:00Z"`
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
