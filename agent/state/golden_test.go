package state

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The golden files in testdata record the encodings. Whatever a release has written must stay
// readable, and must re-encode to the same bytes, so lines are only ever added. If a test here
// fails after you have added a field, the field is encoded although it is zero, and needs
// "omitempty".

var update = flag.Bool("update", false, "add to the golden files what they lack")

// golden is one line of a golden file.
type golden struct {
	what string
	kind byte
	data []byte
}

func (g golden) name() string { return fmt.Sprintf("%s %d", g.what, g.kind) }

// readGolden returns the lines of a golden file. With the flag -update, it first adds the elements
// of all that the file lacks.
func readGolden(t *testing.T, name string, all []golden) []golden {
	t.Helper()
	path := filepath.Join("testdata", name)
	text, err := os.ReadFile(path)
	if err != nil && !*update {
		t.Fatal(err)
	}
	var lines []golden
	for line := range strings.Lines(string(text)) {
		var g golden
		var data string
		if _, err := fmt.Sscanf(line, "%s %d %s", &g.what, &g.kind, &data); err != nil {
			t.Fatalf("%s: %q: %v", path, line, err)
		}
		if g.data, err = hex.DecodeString(data); err != nil {
			t.Fatalf("%s: %q: %v", path, line, err)
		}
		lines = append(lines, g)
	}
	for _, g := range all {
		if slices.ContainsFunc(lines, func(l golden) bool { return l.name() == g.name() }) {
			continue
		}
		if !*update {
			t.Errorf("%s lacks %s: run the test once with -update", path, g.name())
			continue
		}
		lines = append(lines, g)
		text = fmt.Appendf(text, "%s %x\n", g.name(), g.data)
	}
	if *update {
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return lines
}

// again fails the test unless got, the re-encoding of a golden line, equals the line's original
// bytes.
func again(t *testing.T, g golden, got []byte, err error) {
	t.Helper()
	if err != nil {
		t.Errorf("%s cannot be read or written any more: %v", g.name(), err)
	} else if !bytes.Equal(got, g.data) {
		t.Errorf("%s is written as\n%q, was\n%q", g.name(), got, g.data)
	}
}

// TestGoldenEntries checks that the format of log entries has not changed.
func TestGoldenEntries(t *testing.T) {
	requireReleasedKinds(t) // so that -update cannot add to the file of a released protocol
	for version := 1; version <= ProtocolVersion; version++ {
		var all []golden
		for _, kind := range kinds() {
			if schema.commands.byKind[kind].need.Version == version {
				all = append(all, golden{"command", kind, mustEncode(t, filled(t, kind))})
			}
		}
		if len(all) == 0 {
			continue // this protocol version added only fields
		}
		for _, g := range readGolden(t, fmt.Sprintf("entries-%d.golden", version), all) {
			e, cmd, err := Decode(g.data)
			if err != nil {
				t.Fatalf("%s: %v", g.name(), err)
			}
			b, err := Encode(cmd, e.At, e.Origin)
			again(t, g, b, err)
		}
	}
	for _, kind := range kinds() {
		if v := schema.commands.byKind[kind].need.Version; v < 1 || v > ProtocolVersion {
			t.Errorf("kind %d needs version %d of the log, and there are 1 to %d", kind, v, ProtocolVersion)
		}
	}
}

// TestGoldenExchange checks that the RPC formats have not changed, because agents of different
// releases exchange them. It also checks the stored format of the Autopilot configuration.
func TestGoldenExchange(t *testing.T) {
	var all []golden
	add := func(what string, kind byte, b []byte, err error) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, golden{what, kind, b})
	}
	for _, kind := range queryKinds() {
		q := newQuery(kind)
		a, err := newView().Query(q, nil)
		if err != nil {
			t.Fatal(err)
		}
		fill(t, q)
		b, err := EncodeQuery(q)
		add("query", kind, b, err)
		value := variants(t, reflect.TypeOf(a.Value))[1]
		answer := schema.responses.of(value).kind
		b, err = EncodeQueryResult(value)
		add("answer", answer, b, err)
	}
	for _, c := range schema.commands.all {
		if r := c.response; r != nil {
			b, err := r.encode(variants(t, reflect.TypeOf(r.zero))[1])
			add("answer", r.kind, b, err)
		}
	}
	for _, g := range readGolden(t, "exchange-2.golden", all) {
		switch g.what {
		case "query":
			q, err := DecodeQuery(g.data)
			if err != nil {
				t.Fatalf("%s: %v", g.name(), err)
			}
			b, err := EncodeQuery(q)
			again(t, g, b, err)
		case "answer":
			value, err := schema.responses.byKind[g.kind].decode(g.data)
			if err != nil {
				t.Fatalf("%s: %v", g.name(), err)
			}
			if _, ok := value.([]health.Entry); ok { // the first release encoded their fields in another order
				if want := goldenHealthEntries(t); !reflect.DeepEqual(value, want) {
					t.Errorf("%s is read as\n%s, want\n%s", g.name(), printed(value), printed(want))
				}
				continue
			}
			b, err := EncodeQueryResult(value)
			again(t, g, b, err)
		case "result":
			r, err := DecodeResult(g.data)
			if err != nil {
				t.Fatalf("%s: %v", g.name(), err)
			}
			b, err := EncodeResult(r)
			again(t, g, b, err)
		case "autopilot":
			again(t, g, autopilotRow(t, g.data), nil)
		}
	}
}

// goldenHealthEntries returns the health entries in the golden file. They use only the fields that
// existed when the file was recorded.
func goldenHealthEntries(t *testing.T) (entries []health.Entry) {
	var recorded []struct {
		Node    *catalog.Node
		Service *struct { // the fields of catalog.Service at the time of the recording, in their order
			Node, ID, Name, Kind     string
			Tags                     []string
			Address                  string
			TaggedAddresses          map[string]catalog.ServiceAddress
			Meta                     map[string]string
			Port                     int
			SocketPath               string
			Weights                  catalog.Weights
			EnableTagOverride        bool
			Locality                 *catalog.Locality
			Proxy                    []byte
			Native                   bool
			CreateIndex, ModifyIndex uint64
		}
		Checks []*health.Check
	}
	fill(t, &recorded)
	for _, e := range recorded {
		service := new(catalog.Service)
		if err := newDecoder().decode(library(t, e.Service), service); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, health.Entry{Node: e.Node, Service: service, Checks: e.Checks})
	}
	return entries
}

// autopilotRow decodes the row of an Autopilot configuration, writes the same configuration with a
// command, and returns the resulting row.
func autopilotRow(t *testing.T, row []byte) []byte {
	t.Helper()
	f := new(Fact)
	if err := newDecoder().decode(row[1:], f); err != nil {
		t.Fatal(err)
	}
	c, err := readAutopilot(f)
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine()
	m.Apply(&raft.Log{Index: c.ModifyIndex, Data: mustEncode(t, &SetAutopilot{Config: *c})})
	now, ok := m.View().facts.Get(factAutopilot, nil)
	if !ok {
		t.Fatal("no row of autopilot")
	}
	return newRowEncoder().append(nil, now)
}

// TestGoldenSnapshot checks that the snapshot format has not changed, including the encoding and
// the hash of each kind of row.
func TestGoldenSnapshot(t *testing.T) {
	const hash = "37c91d62f272ff0de795d30c30e05bc7"
	whole, err := os.ReadFile(filepath.Join("testdata", "snapshot-1.golden"))
	if err != nil {
		t.Fatal(err)
	}
	v, err := ReadSnapshot(bytes.NewReader(whole))
	if err != nil {
		t.Fatalf("%v: is a field written although it is zero?", err)
	}
	if v.Hash().String() != hash || v.Recount() != v.Hash() || v.Index != 42 || v.Cluster()[0] != 7 {
		t.Errorf("golden snapshot: hash %s, recount %s, index %d, cluster %x, want hash %s", v.Hash(), v.Recount(), v.Index, v.Cluster(), hash)
	}
	var b bytes.Buffer
	if err := WriteSnapshot(&b, v); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(b.Bytes(), whole) {
		t.Errorf("the snapshot is written as %d bytes that differ from the golden %d", b.Len(), len(whole))
	}
}

// extended returns the struct type typ with one additional field, as a later release might declare
// it.
func extended(typ, field reflect.Type) reflect.Type {
	var fields []reflect.StructField
	for f := range typ.Fields() {
		f.Anonymous = false // the field's tag still gives it the same name
		fields = append(fields, f)
	}
	return reflect.StructOf(append(fields, reflect.StructField{Name: "Later", Type: field, Tag: `codec:"Later,omitempty"`}))
}

// TestAddedFieldCostsNothing simulates a later release that adds an omitempty field to each kind of
// row and command. While the field is zero, the encoding and the hash must be unchanged. If the
// field is set, this release must still be able to decode the value.
func TestAddedFieldCostsNothing(t *testing.T) {
	var all []any
	for _, spec := range schema.rows.all {
		all = append(all, spec.new())
	}
	for _, kind := range kinds() {
		all = append(all, newCommand(kind))
	}
	for _, v := range all {
		fill(t, v)
		before, err := encodeBody(nil, v)
		if err != nil {
			t.Fatal(err)
		}
		typ := reflect.TypeOf(v).Elem()
		for _, field := range []any{"", true, 1, uint64(1), []byte{}, []string{}, map[string]string{}, &kvPair{}, kvPair{}} {
			later := reflect.New(extended(typ, reflect.TypeOf(field)))
			for i := range typ.NumField() {
				if typ.Field(i).IsExported() {
					later.Elem().Field(i).Set(reflect.ValueOf(v).Elem().Field(i))
				}
			}
			b, err := encodeBody(nil, later.Interface())
			if err != nil || !bytes.Equal(b, before) || mvcc.HashRow(b) != mvcc.HashRow(before) {
				t.Errorf("%T with a zero %T more is written as\n%q (%v), was\n%q", v, field, b, err, before)
			}
			n := 0
			fillValue(t, later.Elem().FieldByName("Later"), "", &n)
			if b, err = encodeBody(nil, later.Interface()); err != nil || bytes.Equal(b, before) {
				t.Errorf("%T with a %T more is written as it was without: %v", v, field, err)
			}
			read := reflect.New(typ).Interface()
			if err := decodeBody(b, read); err != nil || !reflect.DeepEqual(read, v) {
				t.Errorf("%T with a %T more is read as %+v, %v, want %+v", v, field, read, err, v)
			}
		}
	}
}

// kvPair is a struct type for an added field.
type kvPair struct {
	Key   string `codec:"Key"`
	Value int    `codec:"Value"`
}
