package storage

import (
	"bytes"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// encoded returns an entry in the library's encoding.
func encoded(t testing.TB, e *raft.Log) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := new(wal.BinaryCodec).Encode(e, &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// entriesOfAllForms returns entries that cover every encoding of lengths, terms and times.
func entriesOfAllForms() []*raft.Log {
	var all []*raft.Log
	add := func(e raft.Log) {
		e.Index = uint64(len(all) + 1)
		all = append(all, &e)
	}
	for _, n := range []int{0, 1, 127, 128, 16_383, 16_384, 200_000} {
		add(raft.Log{Term: 1, Data: bytes.Repeat([]byte("d"), n), Extensions: bytes.Repeat([]byte("e"), n/2)})
	}
	for _, term := range []uint64{0, 127, 128, math.MaxUint32, math.MaxUint64} {
		add(raft.Log{Term: term, Type: raft.LogType(term)})
	}
	for _, at := range []time.Time{{}, time.Unix(5, 1), time.Date(2026, 1, 2, 3, 4, 5, 6, time.FixedZone("x", 3600)), time.Date(1850, 1, 2, 3, 4, 5, 6, time.FixedZone("x", 61))} {
		add(raft.Log{Type: raft.LogConfiguration, AppendedAt: at})
	}
	return all
}

func TestEntriesAreReadAsTheLibraryReadsThem(t *testing.T) {
	for _, e := range entriesOfAllForms() {
		var want raft.Log
		if err := new(wal.BinaryCodec).Decode(encoded(t, e), &want); err != nil {
			t.Fatal(err)
		}
		if got, err := parseEntry(encoded(t, e)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("entry %d is %.200q, %v", e.Index, got.Data, err)
		}
	}
}

// parseEntry returns an error for invalid bytes, and never a partly decoded entry.
func TestBrokenEntries(t *testing.T) {
	whole := string(encoded(t, &raft.Log{Index: 300, Term: 70_000, Type: 1, Data: bytes.Repeat([]byte("d"), 40)}))
	for n := range whole {
		if _, err := parseEntry([]byte(whole[:n])); err == nil {
			t.Errorf("cut off after %d bytes it is taken for whole", n)
		}
	}
	for _, bad := range []struct{ text, want string }{
		{whole + "xx", "timestamp of 17 bytes"},
		{strings.Replace(whole, "\x01\x28d", "\x80\x02\x28d", 1), "type 256 is out of range"},
		{strings.Repeat("\xff", 11), "truncated"},
	} {
		if _, err := parseEntry([]byte(bad.text)); err == nil || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("%.60q: %v, want %q", bad.text, err, bad.want)
		}
	}
}

// FuzzEntry checks that the decoder never panics, and that the library decodes every accepted input
// to the same entry.
func FuzzEntry(f *testing.F) {
	for _, e := range entriesOfAllForms() {
		if len(e.Data) < 300 {
			f.Add(encoded(f, e))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := parseEntry(b)
		if err != nil {
			return
		}
		var library raft.Log
		if err := new(wal.BinaryCodec).Decode(b, &library); err != nil {
			t.Fatalf("%q is %+v, and the library cannot read it: %v", b, e, err)
		}
		if library.Index != e.Index || library.Term != e.Term || library.Type != e.Type || !bytes.Equal(library.Data, e.Data) || !library.AppendedAt.Equal(e.AppendedAt) {
			t.Errorf("%q is %+v, and %+v for the library", b, e, library)
		}
	})
}
