package state

import (
	"bytes"
	"testing"
)

// Commands returns a pointer to a new zero value of every command type.
func Commands() []any {
	var all []any
	for _, c := range schema.commands.all {
		all = append(all, c.new())
	}
	return all
}

// Queries returns a pointer to a new zero value of every query type.
func Queries() []any {
	var all []any
	for _, q := range schema.queries.all {
		all = append(all, q.new())
	}
	return all
}

// Grows reports whether [View.Growth] is more than [NoGrowth].
func (v *View) Grows(cmd any) bool { return v.Growth(cmd) != NoGrowth }

// Inspect counts the rows of v.
func (v *View) Inspect(o InspectOptions) Inspection {
	in, rows := newInspector(o), newRowEncoder()
	v.Rows(func(row any) bool {
		in.add(row, len(rows.inPlace(nil, row))-1+rowHead)
		return true
	})
	return in.result()
}

// Replay applies the changes in steps to v, and returns the resulting view. It is used to verify
// the history: the result must have the same rows and hash as the view of the last step. The
// history omits the etcd and ZooKeeper stores, so compare [View.Recount] instead if they are in
// use.
func (v *View) Replay(steps []Record) *View {
	rows := newRowEncoder()
	for _, r := range steps {
		tx := v.begin(rows, r.View.Index, r.View.At)
		for _, c := range r.Changes {
			tx.load(c.Before, c.After)
		}
		v = tx.commit()
	}
	return v
}

// replacing returns the state that results from a restore of the snapshot v into current.
func (v *View) replacing(t *testing.T, current *View) *View {
	t.Helper()
	var data bytes.Buffer
	if err := WriteUpload(&data, v); err != nil {
		t.Fatal(err)
	}
	tx := current.begin(newRowEncoder(), current.Index+1, current.At)
	part := &RestorePart{Upload: "upload", Data: data.Bytes()}
	schema.commands.of(part).execute(tx, part)
	restored, err := tx.commit().restoring(&Restore{Upload: part.Upload, Parts: 1}, current.Index+2, current.At)
	if err != nil {
		t.Fatal(err)
	}
	return restored
}

// CommandNeeds returns the minimum protocol versions of all declared commands.
func CommandNeeds() Needs {
	needs := Needs{}
	for _, c := range schema.commands.all {
		needs[c.kind] = c.need
	}
	return needs
}
