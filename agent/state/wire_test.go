package state

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// kinds returns the kinds of all declared commands.
func kinds() []byte {
	var out []byte
	for k := range 256 {
		if newCommand(byte(k)) != nil {
			out = append(out, byte(k))
		}
	}
	return out
}

// filled returns a command of a kind with every field set.
func filled(tb testing.TB, kind byte) any {
	cmd := newCommand(kind)
	fill(tb, cmd)
	return cmd
}

var testOrigin = mvcc.Origin{Node: "n1", Address: "127.0.0.1:4711", Endpoint: "PUT /v1/kv/"}

func TestEveryCommandReturnsItsIndex(t *testing.T) {
	for _, kind := range kinds() {
		cmd := filled(t, kind)
		m := NewMachine()
		res := m.Apply(&raft.Log{Index: 5, Data: mustEncode(t, cmd)}).(Result)
		if _, raises := cmd.(*RaiseIndex); res.Index != 5 && !raises || res.Err != nil && res.Err.Code == mvcc.Internal {
			t.Errorf("%T returns %+v", cmd, res)
		}
	}
}

func mustEncode(tb testing.TB, cmd any) []byte {
	tb.Helper()
	b, err := Encode(cmd, 1_700_000_000_123, testOrigin)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

func TestEntryRoundTrip(t *testing.T) {
	for _, kind := range kinds() {
		cmd := filled(t, kind)
		e, got, err := Decode(mustEncode(t, cmd))
		if err != nil {
			t.Fatalf("kind %d: %v", kind, err)
		}
		if want := (Envelope{Kind: kind, At: 1_700_000_000_123, Origin: testOrigin}); e != want {
			t.Errorf("kind %d: envelope %+v, want %+v", kind, e, want)
		}
		if !reflect.DeepEqual(got, cmd) {
			t.Errorf("kind %d: got %+v, want %+v", kind, got, cmd)
		}
	}
}

func TestOriginIsCutAndExtensible(t *testing.T) {
	long := mvcc.Origin{Node: strings.Repeat("n", 300), Address: "", Endpoint: "e"}
	b, err := Encode(&kv.Delete{Key: "k"}, 1, long)
	if err != nil {
		t.Fatal(err)
	}
	e, _, err := Decode(b)
	if err != nil || len(e.Origin.Node) != maxOriginField || e.Origin.Endpoint != "e" {
		t.Errorf("origin %+v, %v", e.Origin, err)
	}
	// Simulate a later release that adds a fifth string to the origin. This release must skip it.
	later := append([]byte{}, b[:10]...)
	later = append(later, 0, 10, 1, 'n', 0, 1, 'e', 2, 'i', 'd', 1, 'x')
	later = append(later, b[len(b)-len(bodyOf(t, b)):]...)
	e, cmd, err := Decode(later)
	if err != nil || e.Origin != (mvcc.Origin{Node: "n", Endpoint: "e", Accessor: "id"}) || cmd.(*kv.Delete).Key != "k" {
		t.Errorf("with a later text: %+v %+v %v", e, cmd, err)
	}
}

func bodyOf(tb testing.TB, b []byte) []byte {
	tb.Helper()
	var o mvcc.Origin
	body, err := readOrigin(b[headerLength-2:], &o)
	if err != nil {
		tb.Fatal(err)
	}
	return body
}

func TestEntriesThatCannotBeApplied(t *testing.T) {
	good := mustEncode(t, &kv.Set{Key: "a", Value: []byte("b")})
	change := func(f func(b []byte) []byte) []byte { return f(append([]byte{}, good...)) }
	cases := []struct {
		name  string
		entry []byte
		want  string
	}{
		{"empty", nil, "shorter than its header"},
		{"short", good[:11], "shorter than its header"},
		{"unknown kind", change(func(b []byte) []byte { b[0] = 99; return b }), "kind 99 needs a newer Muster: this release supports protocol version " + fmt.Sprint(ProtocolVersion)},
		{"unknown form", change(func(b []byte) []byte { b[1] = 5; return b }), "format 5 needs a newer Muster"},
		{"origin cut off", good[:13], "origin of 30 bytes is truncated"},
		{"text cut off", change(func(b []byte) []byte { b[12] = 200; return b }), "is truncated"},
		{"time out of range", change(func(b []byte) []byte { b[2] = 0xff; return b }), "out of range"},
		{"body cut off", good[:len(good)-3], "cannot decode the body"},
	}
	for _, c := range cases {
		_, _, err := Decode(c.entry)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", c.name, err, c.want)
		}
	}
	if _, err := Encode(struct{}{}, 0, mvcc.Origin{}); err == nil {
		t.Error("a command of no kind was encoded")
	}
}

func TestUnknownKindThatMaySkip(t *testing.T) {
	b := mustEncode(t, &kv.Set{Key: "a"})
	b[0] = 99 | kindMaySkip
	if err := new(Machine).CheckEntry(b); err != nil {
		t.Errorf("CheckEntry: %v", err)
	}
	m := NewMachine()
	if res := m.Apply(&raft.Log{Index: 1, Data: b}).(Result); res.OK || res.Err != nil || m.View().Index != 0 {
		t.Errorf("applied to %+v at index %d", res, m.View().Index)
	}
}

func TestHaltedMachineAppliesNothing(t *testing.T) {
	var logs []*raft.Log
	for i := range uint64(4) {
		logs = append(logs, &raft.Log{Index: i + 1, Data: mustEncode(t, &kv.Set{Key: fmt.Sprint(i)})})
	}
	logs[1].Data[0] = 99
	var reasons []error
	m := NewMachine()
	m.OnHalt = func(err error) { reasons = append(reasons, err) }
	for i, result := range append(m.ApplyBatch(logs[:3]), m.Apply(logs[3])) {
		if err := result.(Result).Err; (err == nil) != (i == 0) {
			t.Errorf("entry %d returned %v", i+1, err)
		}
	}
	if _, err := m.Snapshot(); err == nil || len(reasons) != 1 || m.View().Index != 1 || m.applied != 1 {
		t.Errorf("halted for %v at index %d; a snapshot returned %v", reasons, m.View().Index, err)
	}
}

func TestApplyPanicsAtWhatItCannotDecode(t *testing.T) {
	defer func() {
		if p := fmt.Sprint(recover()); !strings.Contains(p, "log entry 77") || !strings.Contains(p, "newer Muster") {
			t.Errorf("panic says %q", p)
		}
	}()
	b := mustEncode(t, &kv.Set{Key: "a"})
	b[0] = 99
	if err := new(Machine).CheckEntry(b); err == nil {
		t.Error("CheckEntry let it pass")
	}
	NewMachine().Apply(&raft.Log{Index: 77, Data: b})
}

func FuzzDecode(f *testing.F) {
	for _, kind := range kinds() {
		f.Add(mustEncode(f, filled(f, kind)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, cmd, err := Decode(b)
		if err != nil {
			if !errors.Is(err, errSkip) && new(Machine).CheckEntry(b) == nil {
				t.Error("CheckEntry passed an entry that cannot be decoded")
			}
			return
		}
		// Every entry that decodes must also apply without a panic, and encode again.
		NewMachine().Apply(&raft.Log{Index: 1, Data: b})
		if _, err := Encode(cmd, e.At, e.Origin); err != nil {
			t.Error(err)
		}
	})
}
