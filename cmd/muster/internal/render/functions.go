package render

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/muster-sd/muster/agent/watch"
)

// round gives the functions of a template access to the data of one round.
type round struct {
	ctx  context.Context
	data *dependencies
	log  *onceLog

	// hosts has the IP addresses that the round has found, and lastHosts those of the last round that
	// rendered the whole template. unresolved is set if a name server has failed.
	hosts, lastHosts map[string]netip.Addr
	unresolved       bool
	// missedKey is set once the function "key" has failed. It then treats missing keys as empty.
	missedKey bool
}

// functions returns the functions of the template language. The main argument of each comes last,
// so that a pipeline can supply it.
func (r *round) functions() template.FuncMap {
	return template.FuncMap{
		"service": r.service, "services": r.services, "resolved": r.resolved, "byTag": byTag,

		"key": r.key, "keyOrDefault": r.keyOrDefault, "keyExists": r.keyExists,
		"ls":   func(dir string) ([]Pair, error) { return r.list(dir, false) },
		"tree": func(dir string) ([]Pair, error) { return r.list(dir, true) },

		"env":       os.Getenv,
		"timestamp": func() string { return time.Now().UTC().Format(time.RFC3339) },
		"contains":  contains,
		"in":        func(list, x any) (bool, error) { return contains(x, list) },
		"join":      join, "split": split, "indent": indent,
		"trimSpace":  strings.TrimSpace,
		"trimPrefix": func(prefix, s string) string { return strings.TrimPrefix(s, prefix) },
		"replaceAll": func(old, replacement, s string) string { return strings.ReplaceAll(s, old, replacement) },
		"regexMatch": regexp.MatchString, "regexReplaceAll": regexReplaceAll,
		"parseBool": parseBool, "parseJSON": parseJSON, "toJSON": toJSON,
	}
}

// find returns the entry of a key, or nil if the key does not exist.
func (r *round) find(key string) (*Pair, error) {
	if key = strings.TrimPrefix(key, "/"); key == "" {
		return nil, errors.New("the key is empty")
	}
	found, err := r.data.get(r.ctx, query{kind: watch.Key, name: key})
	if err != nil || found.isEmpty() {
		return nil, err
	}
	return &found.keys[0], nil
}

func (r *round) key(key string) (string, error) {
	entry, err := r.find(key)
	switch {
	case err != nil:
		return "", err
	case entry != nil:
		return entry.Value, nil
	case r.missedKey:
		return "", nil
	}
	r.missedKey = true
	return "", fmt.Errorf("the key %q does not exist", key)
}

func (r *round) keyOrDefault(key, fallback string) (string, error) {
	entry, err := r.find(key)
	if entry == nil || entry.Value == "" {
		return fallback, err
	}
	return entry.Value, nil
}

func (r *round) keyExists(key string) (bool, error) {
	entry, err := r.find(key)
	return entry != nil, err
}

// list returns the keys in a directory, in the agent's order, which is sorted.
func (r *round) list(dir string, recurse bool) (pairs []Pair, err error) {
	if dir = strings.TrimPrefix(dir, "/"); dir != "" && !strings.HasSuffix(dir, "/") {
		dir += "/"
	}
	found, err := r.data.get(r.ctx, query{kind: watch.KeyPrefix, name: dir})
	if err != nil {
		return nil, err
	}
	for _, p := range found.keys {
		p.Key = strings.TrimPrefix(p.Path, dir)
		if !strings.HasSuffix(p.Path, "/") && (recurse || !strings.Contains(p.Key, "/")) {
			pairs = append(pairs, p)
		}
	}
	return pairs, nil
}

// textsOf converts a list of a template, such as tags or a JSON array, to strings.
func textsOf(list any) ([]string, error) {
	switch list := list.(type) {
	case nil:
		return nil, nil
	case []string:
		return list, nil
	case []any:
		texts := make([]string, len(list))
		for i, element := range list {
			texts[i] = fmt.Sprint(element)
		}
		return texts, nil
	}
	return nil, fmt.Errorf("expected a list of strings, got %T", list)
}

func contains(x, list any) (bool, error) {
	if text, ok := list.(string); ok {
		return strings.Contains(text, fmt.Sprint(x)), nil
	}
	texts, err := textsOf(list)
	return slices.Contains(texts, fmt.Sprint(x)), err
}

func join(separator string, list any) (string, error) {
	texts, err := textsOf(list)
	return strings.Join(texts, separator), err
}

func split(separator, s string) []string {
	if s == "" {
		return nil
	}
	return strings.Split(s, separator)
}

func indent(spaces int, s string) string {
	var out strings.Builder
	for line := range strings.Lines(s) {
		if line != "\n" {
			out.WriteString(strings.Repeat(" ", spaces))
		}
		out.WriteString(line)
	}
	return out.String()
}

func regexReplaceAll(expression, replacement, s string) (string, error) {
	compiled, err := regexp.Compile(expression)
	if err != nil {
		return "", err
	}
	return compiled.ReplaceAllString(s, replacement), nil
}

func parseBool(s string) (bool, error) {
	if s = strings.TrimSpace(s); s == "" {
		return false, nil
	}
	return strconv.ParseBool(s)
}

// number is a JSON number that is not an integer. A float64 would print 0.00001 as 1e-05.
type number float64

func (n number) String() string { return strconv.FormatFloat(float64(n), 'f', -1, 64) }

var asNumbers = json.WithUnmarshalers(json.UnmarshalFromFunc(func(d *jsontext.Decoder, value *any) error {
	if d.PeekKind() != '0' {
		return errors.ErrUnsupported // continues with the default decoding
	}
	token, err := d.ReadToken()
	if err != nil {
		return err
	}
	if *value, err = strconv.ParseInt(token.String(), 10, 64); err != nil {
		var fraction float64
		fraction, err = strconv.ParseFloat(token.String(), 64)
		*value = number(fraction)
	}
	return err
}))

func parseJSON(s string) (value any, err error) {
	if s == "" {
		return map[string]any{}, nil
	}
	err = json.Unmarshal([]byte(s), &value, asNumbers)
	return value, err
}

func toJSON(value any) (string, error) {
	text, err := json.Marshal(value, json.Deterministic(true))
	return string(text), err
}
