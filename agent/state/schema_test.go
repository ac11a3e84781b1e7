package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// newRow returns a zero row of a kind, or nil.
func newRow(kind byte) any {
	if spec := schema.rows.byKind[kind]; spec != nil {
		return spec.new()
	}
	return nil
}

// newCommand returns a zero command of a kind, or nil.
func newCommand(kind byte) any {
	if spec := schema.commands.byKind[kind]; spec != nil {
		return spec.new()
	}
	return nil
}

// newQuery returns a zero query of a kind, or nil.
func newQuery(kind byte) any {
	if spec := schema.queries.byKind[kind]; spec != nil {
		return spec.new()
	}
	return nil
}

// increment is the command of exampleDomain. It fails after writing if Fail is set.
type increment struct {
	Fail bool `codec:"Fail"`
}

type counterRow struct {
	Value int `codec:"Value"`
}

// exampleDomain has an empty table and a command with a typed result.
var exampleDomain = domain{
	table: table[mvcc.Map[*Fact], factTxn]{
		field: func(*View) *mvcc.Map[*Fact] {
			empty := mvcc.New[*Fact]()
			return &empty
		},
		empty: mvcc.New[*Fact],
		rows:  mvcc.Each[*Fact],
	}.spec(),
	rows: []rowDecl{row[counterRow]{kind: 127, name: "Counter"}},
	commands: []commandDecl{command[increment]{
		kind: 127, since: ProtocolVersion,
		returns: typed(127, func(tx *Txn, c *increment) (*counterRow, error) {
			tx.KV().Set(&kv.Set{Key: fmt.Sprint(tx.index)})
			if c.Fail {
				return nil, errors.New("overflow")
			}
			return &counterRow{Value: tx.base.KV.Len() + 1}, nil
		}),
	}},
}

// declare adds a domain for the duration of a test, which must not be parallel.
func declare(t *testing.T, d domain) {
	old := schema
	schema = newSchema(append(slices.Clone(old.domains), d)...)
	t.Cleanup(func() { schema = old })
}

func TestUnusedTableLeavesSnapshotsUnchanged(t *testing.T) {
	declare(t, exampleDomain)
	TestGoldenSnapshot(t)
}

func TestTrailerCountsNewRowKindsLast(t *testing.T) {
	got := trailerKinds(map[byte]uint64{16: 1, 19: 1, 32: 1, 51: 1, 83: 1, 85: 1, 96: 1, 112: 1, 120: 0})
	if want := []byte{1, 16, 17, 18, 48, 49, 50, 64, 65, 85, 83, 19, 96, 51, 112, 32}; !bytes.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTypedResult(t *testing.T) {
	declare(t, exampleDomain)
	m := NewMachine()
	if _, err := Payload[counterRow](m.Apply(entry(t, 6, &increment{Fail: true})).(Result)); mvcc.CodeOf(err) != mvcc.Invalid {
		t.Errorf("refused command: %v", err)
	}
	b, err := EncodeResult(m.Apply(entry(t, 7, &increment{})).(Result))
	if err != nil {
		t.Fatal(err)
	}
	r, err := DecodeResult(b)
	if err != nil || !r.OK || r.Index != 7 {
		t.Fatalf("result %+v, %v", r, err)
	}
	for _, r := range []Result{r, ResultWith(&counterRow{Value: 1})} {
		if got, err := Payload[counterRow](r); err != nil || got.Value != 1 {
			t.Errorf("payload %+v, %v, want 1", got, err)
		}
	}
	for name, r := range map[string]Result{"another type": r, "no payload": {OK: true}, "undeclared type": ResultWith(1)} {
		if got, err := Payload[kv.Entry](r); err == nil {
			t.Errorf("%s: decoded %+v", name, got)
		}
	}
}

func TestInvalidDeclarationsPanic(t *testing.T) {
	read := func(*View, *increment, *mvcc.Watch) (r reply[*counterRow]) { return r }
	for name, d := range map[string]domain{
		"no kind":              {rows: []rowDecl{row[counterRow]{}}},
		"row kind in use":      {rows: []rowDecl{row[counterRow]{kind: 16}}},
		"row type in use":      {rows: []rowDecl{row[kv.Entry]{kind: 127}}},
		"no handler":           {commands: []commandDecl{command[increment]{kind: 127}}},
		"response kind in use": {table: kvTable, queries: []queryDecl{query[increment, *counterRow]{kind: 127, response: 16, read: read}}},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if message, _ := recover().(string); !strings.HasPrefix(message, "state: ") {
					t.Error("the declaration was accepted")
				}
			}()
			newSchema(kvDomain, d)
		})
	}
}

// CheckHash must be the only command that older servers may skip. If they skipped a command that
// changes rows, they would diverge.
func TestOnlyCheckHashMayBeSkipped(t *testing.T) {
	for _, c := range schema.commands.all {
		if _, check := c.new().(*CheckHash); check != (c.kind&kindMaySkip != 0) {
			t.Errorf("%T has kind %d", c.new(), c.kind)
		}
	}
}

func TestCacheKeysCoverEveryField(t *testing.T) {
	seen := map[string]string{}
	add := func(q any, what string) {
		key, ok := CacheKey(q)
		if other, dup := seen[key]; ok && dup {
			t.Errorf("%T %s has the cache key of %s", q, what, other)
		}
		seen[key] = fmt.Sprintf("%T %s", q, what)
	}
	for _, q := range Queries() {
		if fill(t, q); ServerCacheable(q) {
			add(q, "filled")
			eachField(t, q, func(path string) { add(q, path) })
		}
	}
	add(&health.ServiceQuery{Service: "a", Tags: []string{"b", "c"}}, "tags")
	add(&health.ServiceQuery{Service: "a", NodeMeta: map[string]string{"b": "c"}}, "metadata")
	add(&health.ServiceQuery{Service: selectorKey("a", []string{"b", "c"}, nil)}, "named like a key")
}
