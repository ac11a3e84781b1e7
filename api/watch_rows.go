package api

import (
	"io"
	"reflect"

	"github.com/muster-sd/muster/health"
)

// rowFilter selects and formats the rows of a change stream. A nil function accepts every row.
type rowFilter struct {
	datacenter string
	translate  bool // show WAN addresses
	passing    bool
	entry      func(*serviceEntry) bool
	node       func(*node) bool
	instance   func(*instance) bool
}

// namedRow is a row with the name under which its deletion is reported.
type namedRow struct {
	name string
	// build returns the row as the corresponding endpoint shows it.
	build func() any
}

// selected returns the rows that pass the filter.
func (f *rowFilter) selected(r *health.Rows) []namedRow {
	var out []namedRow
	for i := range r.Entries {
		e := &r.Entries[i]
		if (!f.passing || AllPass(e)) && (f.entry == nil || f.entry(newServiceEntry(e, f.datacenter))) {
			out = append(out, namedRow{e.Service.Node + "/" + e.Service.ID, func() any { return translateIf(f.translate, newServiceEntry(e, f.datacenter)) }})
		}
	}
	for _, e := range r.Keys {
		out = append(out, namedRow{e.Key, func() any { return newEntry(e) }})
	}
	for _, s := range r.Services {
		out = append(out, namedRow{s.Name, func() any { return nonNilList(s.Tags) }})
	}
	for _, n := range r.Nodes {
		if f.node == nil || f.node(newNode(n, f.datacenter)) {
			out = append(out, namedRow{n.Name, func() any { return translateIf(f.translate, newNode(n, f.datacenter)) }})
		}
	}
	if len(r.Instances) > 0 {
		for name, tags := range tagsOf(r.Instances, f.datacenter, f.instance) {
			out = append(out, namedRow{name, func() any { return tags }})
		}
	}
	return out
}

// writeState completes a state event with the response of the corresponding endpoint.
func (f *rowFilter) writeState(out io.Writer, kind int, r *health.Rows) error {
	var value any // null for missing keys, where the endpoint returns no body
	if kind != health.FollowKey && kind != health.FollowPrefix {
		value = collect(kind, f.selected(r))
	} else if len(r.Keys) > 0 {
		value = entries(r.Keys)
	}
	return writeBetween(out, `,"Value":`, value, eventEnd)
}

// writeChange completes a change event. It writes nothing if no selected row has changed.
func (f *rowFilter) writeChange(out io.Writer, kind int, s *health.Step) error {
	before := f.selected(&s.Before)
	remaining := make(map[string]func() any, len(before))
	for _, b := range before {
		remaining[b.name] = b.build
	}
	var set []namedRow
	for _, a := range f.selected(&s.After) {
		if old := remaining[a.name]; old == nil || !reflect.DeepEqual(old(), a.build()) {
			set = append(set, a)
		}
		delete(remaining, a.name)
	}
	deleted := make([]string, 0, len(remaining))
	for _, b := range before {
		if remaining[b.name] != nil {
			deleted = append(deleted, b.name)
		}
	}
	if len(set)+len(deleted) == 0 {
		return nil
	}
	if err := writeBetween(out, `,"Set":`, collect(kind, set), ","); err != nil {
		return err
	}
	return writeBetween(out, `"Deleted":`, deleted, eventEnd)
}

// writeBetween writes a value as JSON between two literal strings.
func writeBetween(out io.Writer, before string, value any, after string) error {
	if _, err := io.WriteString(out, before); err != nil {
		return err
	}
	if err := encodeJSON(out, value); err != nil {
		return err
	}
	_, err := io.WriteString(out, after)
	return err
}

// collect returns the list of services as an object, and all other rows as an array.
func collect(kind int, rows []namedRow) any {
	if kind != health.FollowServices && kind != health.FollowInstances {
		return lazily(rows, func(r namedRow) any { return r.build() }, nil)
	}
	out := make(map[string]any, len(rows))
	for _, r := range rows {
		out[r.name] = r.build()
	}
	return out
}
