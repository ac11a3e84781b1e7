package state

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/muster-sd/muster/kv"
)

// InspectOptions selects what an [Inspection] counts in addition to the rows of each type.
type InspectOptions struct {
	// Keys enables counts of the KV entries whose keys begin with Filter. The keys are grouped by
	// their first Depth slash-separated segments. A Depth below one is treated as one.
	Keys   bool
	Depth  int
	Filter string
}

// Inspection summarizes the contents of a view or a snapshot file.
type Inspection struct {
	// Types has the totals for each type of row, largest first. Types without rows are omitted.
	Types []Amount
	// Keys has the totals for each key prefix, largest first.
	Keys []Amount
	// Size is the size of all rows in bytes. KeysSize is the size of the entries that are counted
	// in Keys.
	Size, KeysSize int64
}

// Amount is the number of rows of one type or key prefix, and the bytes that they take in a
// snapshot.
type Amount struct {
	Name  string
	Count int
	Size  int64
}

// inspector accumulates an [Inspection].
type inspector struct {
	options        InspectOptions
	types, keys    tally
	size, keysSize int64
}

func newInspector(o InspectOptions) *inspector {
	return &inspector{options: o, types: tally{}, keys: tally{}}
}

func (in *inspector) add(row any, size int) {
	in.size += int64(size)
	in.types.add(typeName(row), int64(size))
	if e, ok := row.(*kv.Entry); ok && in.options.Keys && strings.HasPrefix(e.Key, in.options.Filter) {
		in.keysSize += int64(size)
		in.keys.add(keyPrefix(e.Key, in.options.Depth), int64(size))
	}
}

func (in *inspector) result() Inspection {
	return Inspection{Types: in.types.sorted(), Keys: in.keys.sorted(), Size: in.size, KeysSize: in.keysSize}
}

// typeName returns the name under which a row is counted.
func typeName(row any) string {
	if f, ok := row.(*Fact); ok && f.Name == factAutopilot {
		return "Autopilot"
	}
	return rowSpecOf(row).group
}

// keyPrefix returns the first depth slash-separated segments of key.
func keyPrefix(key string, depth int) string {
	end := 0
	for range max(depth, 1) {
		i := strings.IndexByte(key[end:], '/')
		if i < 0 {
			return key
		}
		end += i + 1
	}
	return key[:end-1]
}

// tally accumulates an [Amount] for each name.
type tally map[string]*Amount

func (t tally) add(name string, size int64) {
	a := t[name]
	if a == nil {
		a = &Amount{Name: name}
		t[name] = a
	}
	a.Count++
	a.Size += size
}

// sorted returns the amounts by decreasing size. Amounts of equal size are sorted by name.
func (t tally) sorted() []Amount {
	out := make([]Amount, 0, len(t))
	for _, a := range t {
		out = append(out, *a)
	}
	slices.SortFunc(out, func(a, b Amount) int {
		return cmp.Or(cmp.Compare(b.Size, a.Size), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// WriteJSON writes every row of v as one line of JSON, in snapshot order:
//
//	{"Type":"KV","Data":{…}}
//
// Byte slices are encoded in base64. A KV key that is not valid UTF-8 cannot be a JSON string, so
// it is written to the field KeyBytes instead.
func (v *View) WriteJSON(w io.Writer) error {
	out := bufio.NewWriterSize(w, blockSize)
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	var err error
	v.Rows(func(row any) bool {
		err = enc.Encode(struct {
			Type string
			Data any
		}{rowSpecOf(row).name, printable(row)})
		return err == nil
	})
	if err != nil {
		return err
	}
	return out.Flush()
}

// printable returns row in a form that JSON can represent. It moves a KV key that is not valid
// UTF-8 to the field KeyBytes.
func printable(row any) any {
	switch r := row.(type) {
	case *kv.Entry:
		if !utf8.ValidString(r.Key) {
			return struct {
				*kv.Entry
				Key      *string `json:",omitempty"`
				KeyBytes []byte
			}{Entry: r, KeyBytes: []byte(r.Key)}
		}
	case *kv.Tombstone:
		if !utf8.ValidString(r.Key) {
			return struct {
				*kv.Tombstone
				Key      *string `json:",omitempty"`
				KeyBytes []byte
			}{Tombstone: r, KeyBytes: []byte(r.Key)}
		}
	}
	return row
}
