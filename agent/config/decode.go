package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/text/syntax"
)

// decoder converts a syntax tree into settings. It never coerces a value to another type.
type decoder struct {
	errs *problems
}

// decode returns the settings in a syntax tree, and adds any errors and warnings to errs.
func decode(root *node, errs *problems) File {
	d := &decoder{errs: errs}
	out := File{}
	d.object(root, table.root, "", out)
	// Append the singular "service" and "check" blocks to the "services" and "checks" lists.
	for one, many := range map[string]string{"service": "services", "check": "checks"} {
		if s, ok := out[one]; ok {
			delete(out, one)
			out.add(table.paths[many].key, setting{pos: s.pos, written: one, value: s.value})
		}
	}
	return out
}

// object decodes the keys of the object n into out. shown is the object's path as it appears in
// messages, including list indexes.
func (d *decoder) object(n *node, s *shape, shown string, out File) {
	for _, g := range n.each(s.name) {
		f, known := s.fields[g.name]
		if !known || f.key.Support == Removed {
			for _, m := range g.members {
				d.unknown(n, m, join(shown, shorten(m.key)), s, f)
			}
			continue
		}
		path := join(shown, shorten(g.last().key))
		if v := d.effectiveValue(n, g, f.key, path); v != nil {
			d.value(v, f, path, out)
		}
	}
}

// effectiveValue returns the value to use for a key that may occur several times in the object n.
//
// In HCL, each repeated service or check block is a separate definition. Repeating a block that may
// occur only once is an error, because the author could mean either the last block or all blocks
// merged; the result is then nil. For other repeated keys, a warning says whether the lists are
// concatenated or the last value is used.
func (d *decoder) effectiveValue(n *node, g keyGroup, key *Key, path string) *node {
	last, t := g.last(), key.Type
	if len(g.members) == 1 {
		return last.value
	}
	all := g.listed()
	switch {
	case all != nil && n.blocks && (key.Of != "" || t == Objects || t == Any):
		all.blocks = true
		return all
	case all != nil && n.blocks && last.value.kind == syntax.Object:
		second := g.members[1]
		d.errs.add(second.pos, "%s is given twice, first in line %d; merge the blocks", path, g.first().pos.Line)
		return nil
	case all != nil && (n.blocks || t == Objects):
		d.errs.warn(last.pos, "%s is given %s, first at %v: the lists are concatenated", path, times(len(g.members)), g.first().pos)
		return all
	}
	d.errs.warnAs(incident.ConfigIgnored, last.pos, "%s is given %s, first at %v: only the last value is used%s", path, times(len(g.members)), g.first().pos, several(key, path))
	return last.value
}

// instead returns advice for a user whose file has the removed key k.
func (k *Key) instead() string {
	if k.New == "" {
		return "remove it"
	}
	return fmt.Sprintf("use %q", k.New)
}

// several returns the advice for a repeated service or check key in JSON, or "" for other keys.
func several(key *Key, path string) string {
	if key.Type == Object && key.Of != "" {
		return fmt.Sprintf("; to define several, use %ss", strings.ToLower(path))
	}
	return ""
}

func times(n int) string {
	if n == 2 {
		return "twice"
	}
	return fmt.Sprintf("%d times", n)
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// unknown reports an error for m, a member of n that is not a valid key. It adds a hint if it can.
func (d *decoder) unknown(n *node, m member, path string, s *shape, f *field) {
	hint := ""
	switch {
	case d.errs.full():
		// The error will only be counted, not shown, so skip the expensive search for a similar
		// key.
	case f != nil:
		hint = fmt.Sprintf(" (it was removed in Consul %s; %s)", f.key.Gone, f.key.instead())
	case n.pos == m.pos && path != shorten(m.key) && m.value.kind == syntax.Object:
		// The member starts at the same position as its object, so it is the label of an HCL block.
		block := strings.TrimSuffix(path, "."+shorten(m.key))
		hint = fmt.Sprintf(" (block labels are not supported: write %s { … } with the name inside)", block)
	case s == table.paths["service.ports"].shape && m.value.kind == syntax.Number && !hasName(n):
		// The user wrote a service's ports in the form of the agent's own ports.
		hint = fmt.Sprintf(" (write ports = [{ name = %q, port = NUMBER, default = true }, …])", shorten(m.key))
	case strings.Contains(m.key, ".") && table.paths[strings.ToLower(m.key)] != nil:
		// The user wrote a dotted path, as messages do. Files must use nested blocks instead.
		object, name, _ := strings.Cut(strings.ToLower(m.key), ".")
		hint = fmt.Sprintf(" (write %s { %s = … }%s)", object, strings.ReplaceAll(name, ".", " { "), strings.Repeat(" }", strings.Count(name, ".")))
	default:
		if near := meantKey(n, s, m.key); near != "" {
			if strings.HasPrefix(near, "check.") && strings.HasPrefix(path, "service") {
				near = "service." + near
			}
			hint = fmt.Sprintf(" (did you mean %q?)", near)
		}
	}
	d.errs.add(m.pos, "invalid config key %s%s", path, hint)
}

// hasName reports whether the object n has the key "name".
func hasName(n *node) bool {
	return slices.ContainsFunc(n.members, func(m member) bool { return strings.EqualFold(m.key, "name") })
}

// meantKey returns the path of the key that an unknown key of n probably stands for, or "".
func meantKey(n *node, s *shape, key string) string {
	near := table.nearest(s, key)
	if s != table.root {
		return near
	}
	// The file may be a bare service definition without its "service" block, such as the body of an
	// HTTP registration. A "name" key suggests that, because every service has one and the agent's
	// own settings do not.
	if hasName(n) || near == "" || strings.HasPrefix(near, "check.") {
		for name, f := range table.paths["service"].shape.fields {
			if squash(name) == squash(key) {
				return f.key.Path
			}
		}
	}
	return near
}

// value decodes one value and stores it in out. A null value is treated as an absent key.
func (d *decoder) value(n *node, f *field, path string, out File) {
	if n.kind == syntax.Null {
		return
	}
	key := f.key
	switch key.Type {
	case Object, ObjectMap, StringMap, StringsMap, DurationMap:
		n = n.unlisted()
	}
	if n = d.withoutEmpty(n, key, path); n == nil {
		return
	}
	if key.Type == Object && key.Of == "" {
		if d.requireKind(n, path, syntax.Object) {
			d.object(n, f.shape, path, out)
		}
		return
	}
	v, ok := d.read(n, f, path)
	if !ok {
		return
	}
	if fault := key.fault(v); fault != "" {
		d.errs.add(n.pos, "%s %s", path, fault)
		return
	}
	s := setting{pos: n.pos, written: path, value: v}
	s.elements, s.entries = n.places()
	out.add(key, s)
}

// read converts n to the Go type that corresponds to the key's [Type], and reports whether n is
// valid.
func (d *decoder) read(n *node, f *field, path string) (any, bool) {
	switch f.key.Type {
	case String:
		return n.text, d.requireKind(n, path, syntax.String)
	case Bool:
		return n.yes, d.requireKind(n, path, syntax.Bool)
	case Int:
		return d.integer(n, path)
	case Float:
		return d.float(n, path)
	case Duration:
		return d.duration(n, path)
	case Strings:
		return d.strings(n, path)
	case Ints:
		return d.integers(n, path)
	case StringMap:
		return readMap(d, n, path, func(e *node, path string) (string, bool) {
			return e.text, d.requireKind(e, path, syntax.String)
		})
	case StringsMap:
		return readMap(d, n, path, d.strings)
	case DurationMap:
		return readMap(d, n, path, d.duration)
	case ObjectMap:
		return readMap(d, n, path, func(e *node, path string) (record, bool) {
			return d.record(e.unlisted(), f.shape, path)
		})
	case Object: // a service or a check, or the list of its repeated blocks
		if n.kind == syntax.List && n.blocks {
			return d.records(n, f.shape, path)
		}
		r, ok := d.record(n, f.shape, path)
		return []record{r}, ok
	case Objects:
		return d.records(n, f.shape, path)
	default:
		d.warnRepeatedKeys(n, path)
		return n, true
	}
}

// warnRepeatedKeys warns about repeated keys inside a value of type [Any], which is otherwise
// passed on without being decoded.
func (d *decoder) warnRepeatedKeys(n *node, path string) {
	for i, e := range n.list {
		d.warnRepeatedKeys(e, fmt.Sprintf("%s[%d]", path, i))
	}
	for _, g := range n.each(asWritten) {
		shown := join(path, shorten(g.name))
		d.warnRepeatedKeys(d.effectiveValue(n, g, &Key{Type: Any}, shown), shown)
	}
}

// requireKind reports whether n is of kind k, and records an error if it is not.
func (d *decoder) requireKind(n *node, path string, k syntax.Kind) bool {
	if n.kind == k {
		return true
	}
	what := n.kind.String()
	if k == syntax.Object && n.kind == syntax.List && (path == "service" || path == "check") {
		what += fmt.Sprintf("; to define several, use %ss", path)
	}
	if secret := isJoinKey(path) && autojoin.IsEntry(n.text); (n.kind == syntax.String && !secret) || n.kind == syntax.Number {
		what += fmt.Sprintf(" (%s)", strconv.Quote(shorten(n.text)))
	}
	d.errs.add(n.pos, "%s must be %v, not %s", path, k, what)
	return false
}

func (d *decoder) integer(n *node, path string) (int, bool) {
	if !d.requireKind(n, path, syntax.Number) {
		return 0, false
	}
	if i, err := strconv.Atoi(n.text); err == nil {
		return i, true
	}
	// Also accept integers that are written like 1e3 or 1.0.
	const exact = 1 << 53
	f, err := strconv.ParseFloat(n.text, 64)
	if err != nil || f != math.Trunc(f) || math.Abs(f) > exact {
		d.errs.add(n.pos, "%s must be an integer, not %s", path, shorten(n.text))
		return 0, false
	}
	return int(f), true
}

func (d *decoder) float(n *node, path string) (float64, bool) {
	if !d.requireKind(n, path, syntax.Number) {
		return 0, false
	}
	f, err := strconv.ParseFloat(n.text, 64)
	if err != nil {
		d.errs.add(n.pos, "%s is out of range: %s", path, shorten(n.text))
	}
	return f, err == nil
}

func (d *decoder) duration(n *node, path string) (time.Duration, bool) {
	if n.kind != syntax.String {
		d.errs.add(n.pos, "%s must be a quoted duration such as \"90s\", not %v", path, n.kind)
		return 0, false
	}
	v, err := time.ParseDuration(n.text)
	if err != nil {
		d.errs.add(n.pos, "%s must be a duration such as \"90s\" or \"1h30m\", not %s", path, strconv.Quote(shorten(n.text)))
		return 0, false
	}
	if v < 0 {
		d.errs.add(n.pos, "%s must not be negative, but is %s", path, n.text)
		return 0, false
	}
	return v, true
}

func (d *decoder) strings(n *node, path string) ([]string, bool) {
	if !d.requireKind(n, path, syntax.List) {
		return nil, false
	}
	list := make([]string, 0, len(n.list))
	ok := true
	for i, e := range n.list {
		ok = d.requireKind(e, fmt.Sprintf("%s[%d]", path, i), syntax.String) && ok
		list = append(list, e.text)
	}
	return list, ok
}

func (d *decoder) integers(n *node, path string) ([]int, bool) {
	if !d.requireKind(n, path, syntax.List) {
		return nil, false
	}
	var list []int
	ok := true
	for i, e := range n.list {
		v, fine := d.integer(e, fmt.Sprintf("%s[%d]", path, i))
		list, ok = append(list, v), ok && fine
	}
	return list, ok
}

func (d *decoder) records(n *node, s *shape, path string) ([]record, bool) {
	if n.kind == syntax.Object {
		r, ok := d.record(n, s, path)
		return []record{r}, ok
	}
	if !d.requireKind(n, path, syntax.List) {
		return nil, false
	}
	list := make([]record, 0, len(n.list))
	ok := true
	for i, e := range n.list {
		r, fine := d.record(e, s, fmt.Sprintf("%s[%d]", path, i))
		ok = ok && fine
		list = append(list, r)
	}
	return list, ok
}

func (d *decoder) record(n *node, s *shape, path string) (record, bool) {
	if !d.requireKind(n, path, syntax.Object) {
		return record{}, false
	}
	r := record{pos: n.pos, values: File{}}
	d.object(n, s, path, r.values)
	return r, true
}

// readMap decodes an object with arbitrary keys into a map, and calls read to decode each value.
func readMap[V any](d *decoder, n *node, path string, read func(*node, string) (V, bool)) (map[string]V, bool) {
	if !d.requireKind(n, path, syntax.Object) {
		return nil, false
	}
	out := make(map[string]V, len(n.members))
	ok := true
	for _, g := range n.each(asWritten) {
		shown := join(path, shorten(g.name))
		one := d.effectiveValue(n, g, &Key{}, shown)
		if one == nil {
			ok = false
			continue
		}
		v, fine := read(one, shown)
		ok = ok && fine
		out[g.name] = v
	}
	return out, ok
}
