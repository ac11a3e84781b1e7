package state

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv"
)

// queryKinds returns the kinds of all declared queries.
func queryKinds() []byte {
	var out []byte
	for k := range 256 {
		if newQuery(byte(k)) != nil {
			out = append(out, byte(k))
		}
	}
	return out
}

// hollow fills v recursively with lists and maps that are empty but not nil.
func hollow(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		hollow(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.Type.Kind() != reflect.Slice || !strings.HasSuffix(field.Tag.Get("codec"), ",omitempty") {
				hollow(v.Field(i)) // an omitted list is read as nil
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	}
}

// variants returns values of the type typ: one with all fields set, a zero value, and one with
// empty lists. For a list type, it also returns lists with such elements.
func variants(tb testing.TB, typ reflect.Type) []any {
	tb.Helper()
	var out []any
	add := func(v reflect.Value) { out = append(out, v.Interface()) }
	add(reflect.Zero(typ))
	full := reflect.New(typ).Elem()
	n := 0
	fillValue(tb, full, "", &n)
	add(full)
	empty := reflect.New(typ).Elem()
	hollow(empty)
	add(empty)
	switch typ.Kind() {
	case reflect.Pointer:
		add(reflect.New(typ.Elem()))
	case reflect.Slice:
		list := reflect.MakeSlice(typ, 0, 4)
		for range 3 {
			row := reflect.New(typ.Elem()).Elem()
			fillValue(tb, row, "", &n)
			list = reflect.Append(list, row)
		}
		row := reflect.New(typ.Elem()).Elem()
		hollow(row)
		list = reflect.Append(list, row)
		if typ.Elem().Kind() == reflect.Struct {
			list = reflect.Append(list, reflect.Zero(typ.Elem()))
		}
		add(list)
	}
	return out
}

func TestQueryRoundTrip(t *testing.T) {
	for _, kind := range queryKinds() {
		for _, q := range variants(t, reflect.TypeOf(newQuery(kind)))[1:] { // a query is never nil
			b, err := EncodeQuery(q)
			if err != nil {
				t.Fatal(err)
			}
			got, err := DecodeQuery(b)
			if err != nil || !reflect.DeepEqual(got, q) {
				t.Errorf("kind %d: got %+v (%v), want %+v", kind, got, err, q)
			}
		}
	}
}

func mustAnswer(t *testing.T, q, value any) {
	t.Helper()
	b, err := EncodeQueryResult(value)
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeQueryResult(q, b)
	if err != nil {
		t.Fatalf("%T: %v", q, err)
	}
	if !reflect.DeepEqual(got, value) {
		t.Errorf("%T: got %T\n%s\nwant %T\n%s", q, got, printed(got), value, printed(value))
	}
}

func printed(v any) string {
	s := fmt.Sprintf("%#v", v)
	if entries, ok := v.([]health.Entry); ok {
		s = ""
		for _, e := range entries {
			s += fmt.Sprintf("node %+v\nservice %+v\n", e.Node, e.Service)
			for _, c := range e.Checks {
				s += fmt.Sprintf("check %+v\n", c)
			}
		}
	}
	return s
}

func TestAnswerRoundTrip(t *testing.T) {
	for _, kind := range queryKinds() {
		q := newQuery(kind)
		a, err := newView().Query(q, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, value := range variants(t, reflect.TypeOf(a.Value)) {
			mustAnswer(t, q, value)
		}
	}
}

func TestAnswersOfAViewRoundTrip(t *testing.T) {
	m := NewMachine()
	for i, l := range randomLog(t, 11, 400) {
		l.Index = uint64(i + 1)
		m.Apply(l)
	}
	for i := range 60 {
		reg := registration(i, 80+i%3)
		reg.Service.Name = "web"
		reg.Service.Meta = map[string]string{"version": fmt.Sprint(i % 4)}
		reg.Checks = append(reg.Checks, health.Check{ID: health.SerfHealth, Name: health.SerfHealthName, Status: health.Passing})
		m.Apply(entry(t, uint64(1000+i), reg))
	}
	m.Apply(entry(t, 2000, &SetAutopilot{Config: DefaultAutopilot()}))
	v := m.View()
	queries := []any{&Autopilot{}, &Usage{}, &kv.List{}, &kv.Keys{Separator: "/"}, &catalog.Nodes{}, &catalog.Instances{}, &catalog.Services{},
		&health.StateChecks{State: "any"}, &health.ServiceQuery{Service: "web"}, &health.ServiceQuery{Service: "nobody"}, &health.ServiceChecks{Service: "web"}}
	r := rand.New(rand.NewPCG(1, 1))
	for i := range 6 {
		node, name := fmt.Sprintf("n%d", i), fmt.Sprintf("web%d", i)
		queries = append(queries, &kv.Get{Key: fmt.Sprintf("k/0/%d", i)}, &catalog.NodeQuery{Name: node}, &catalog.NodeServices{Node: node},
			&catalog.AddressQuery{Address: fmt.Sprintf("10.0.0.%d", i)}, &health.ServiceQuery{Service: name}, &health.NodeChecks{Node: node},
			&health.Transaction{Ops: []health.TxnOp{{KV: &kv.TxnOp{Verb: kv.VerbGetTree, Key: "k"}}, {Node: &catalog.NodeOp{Verb: catalog.VerbGet, Node: catalog.Node{Name: node}}}}})
	}
	for range 50 {
		if q := randomTransaction(r); q.ReadOnly() {
			queries = append(queries, q)
		}
	}
	for _, q := range queries {
		b, err := EncodeQuery(q)
		if err != nil {
			t.Fatal(err)
		}
		asked, err := DecodeQuery(b)
		if err != nil {
			t.Fatal(err)
		}
		a, err := v.Query(asked, nil)
		if err != nil {
			t.Fatalf("%T: %v", q, err)
		}
		mustAnswer(t, q, a.Value)
	}
}

// apart returns a copy of entries in which no two entries share a node or a check.
func apart(entries []health.Entry) []health.Entry {
	out := make([]health.Entry, len(entries))
	for i, e := range entries {
		n, s := *e.Node, *e.Service
		out[i] = health.Entry{Node: &n, Service: &s}
		for _, c := range e.Checks {
			own := *c
			out[i].Checks = append(out[i].Checks, &own)
		}
	}
	return out
}

func TestEntriesAreMsgpackThatTheLibraryReads(t *testing.T) {
	var entries []health.Entry
	for _, v := range variants(t, reflect.TypeOf(entries)) {
		entries = append(entries, v.([]health.Entry)...)
	}
	entries = append(entries, apart(pool(t, 20))...)
	bare := new(bytes.Buffer)
	if err := codec.NewEncoder(bare, handle).Encode(entries); err != nil {
		t.Fatal(err)
	}
	if got, err := readEntries(bare.Bytes()); err != nil || !reflect.DeepEqual(got, entries) {
		t.Errorf("what the library wrote is read as\n%s (%v), want\n%s", printed(got), err, printed(entries))
	}
	ours, err := encodeBody(nil, &entries)
	if err != nil {
		t.Fatal(err)
	}
	var got []health.Entry
	if err := codec.NewDecoderBytes(ours, handle).Decode(&got); err != nil || !reflect.DeepEqual(got, entries) {
		t.Errorf("the library reads\n%s (%v), want\n%s", printed(got), err, printed(entries))
	}
	if len(ours) >= bare.Len() {
		t.Errorf("%d bytes, the library writes %d", len(ours), bare.Len())
	}
}

// The first release encodes the fields of health entries in another order, which must still be
// decoded.
func TestEntriesOfTheFirstVersion(t *testing.T) {
	node := &catalog.Node{Name: "n1", Address: "10.0.0.1", ModifyIndex: 7}
	alive := &health.Check{Node: "n1", ID: health.SerfHealth, Status: health.Passing}
	mustRead(t, ""+
		"\x92"+
		"\xde\x00\x03\xa4Node"+
		"\xde\x00\x03\xa4Name\xa2n1\xa7Address\xa810.0.0.1\xabModifyIndex\a\xa7Service"+
		"\xde\x00\x04\xa2ID\xa1a\xa4Name\xa3web\xa4Tags\x91\xa1x\xa4PortP\xa6Checks\x91"+
		"\xde\x00\x03\xa4Node\xa2n1\xa2ID\xaaserfHealth\xa6Status\xa7passing"+
		"\xde\x00\x03\xa4Node\x00\xa7Service"+
		"\xde\x00\x03\xa2ID\xa1b\xa4Name\xa3web\xa4Port\xd3\xff\xff\xff\xff\xff\xff\xff\xff\xa6Checks\x92\x00"+
		"\xde\x00\x01\xa2ID\xa3own", []health.Entry{
		{Node: node, Service: &catalog.Service{ID: "a", Name: "web", Port: 80, Tags: []string{"x"}}, Checks: []*health.Check{alive}},
		{Node: node, Service: &catalog.Service{ID: "b", Name: "web", Port: -1}, Checks: []*health.Check{alive, {ID: "own"}}},
	})
}

func mustRead(t *testing.T, body string, want []health.Entry) {
	t.Helper()
	if got, err := readEntries([]byte(body)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q is read as\n%s (%v), want\n%s", body, printed(got), err, printed(want))
	}
}

// TestEntriesWithOneFieldChanged changes one field of a health entry at a time, to check that the
// encoding neither omits a field nor confuses two fields.
func TestEntriesWithOneFieldChanged(t *testing.T) {
	for _, base := range []health.Entry{
		{Node: &catalog.Node{}, Service: &catalog.Service{}, Checks: []*health.Check{{}}},
		variants(t, reflect.TypeFor[[]health.Entry]())[1].([]health.Entry)[0],
	} {
		seen := 0
		try := func(path string) {
			seen++
			// Encode the entry twice, so that the second copy can refer to the rows of the first.
			mustAnswer(t, &health.ServiceQuery{}, []health.Entry{base, {Node: base.Node, Service: base.Service, Checks: base.Checks}})
			mustAnswer(t, &health.ServiceQuery{}, apart([]health.Entry{base, base}))
		}
		eachField(t, base.Node, try)
		eachField(t, base.Service, try)
		for _, c := range base.Checks {
			eachField(t, c, try)
		}
		if seen < 60 {
			t.Errorf("%d fields were tried", seen)
		}
	}
}

func TestNumbersOfEntriesAtTheirEdges(t *testing.T) {
	testenv.SingleThreaded(t)
	for _, n := range []int{0, 1, 127, 128, 255, 256, 65535, 65536, math.MaxInt32, math.MaxInt64, -1, -32, -33, -129, math.MinInt64} {
		mustAnswer(t, &health.ServiceQuery{}, []health.Entry{{
			Node:    &catalog.Node{ModifyIndex: uint64(n)},
			Service: &catalog.Service{Port: n},
			Checks:  []*health.Check{{Definition: health.Definition{Timeout: time.Duration(n)}}},
		}})
	}
	for _, n := range []int{0, 1, 15, 16, 31, 32, 255, 256, 65535, 65536, 70000} {
		tags := make([]string, n)
		meta := map[string]string{}
		for i := range tags {
			tags[i] = fmt.Sprint(i)
			meta[tags[i]] = "x"
		}
		mustAnswer(t, &health.ServiceQuery{}, []health.Entry{{Service: &catalog.Service{
			Tags: tags, Meta: meta, Address: strings.Repeat("a", n), Proxy: make([]byte, n),
		}}})
	}
}

func TestDecodedEntriesShareWhatIsEqual(t *testing.T) {
	entries := pool(t, 20)
	b, err := EncodeQueryResult(entries)
	if err != nil {
		t.Fatal(err)
	}
	v, err := DecodeQueryResult(&health.ServiceQuery{}, b)
	if err != nil {
		t.Fatal(err)
	}
	got := v.([]health.Entry)
	for i := 1; i < len(got); i++ {
		sameNode := entries[i].Node == entries[i-1].Node
		if (got[i].Node == got[i-1].Node) != sameNode || (got[i].Checks[0] == got[i-1].Checks[0]) != sameNode {
			t.Errorf("entry %d shares its node %v, and its node's check %v, with the one before; want %v", i,
				got[i].Node == got[i-1].Node, got[i].Checks[0] == got[i-1].Checks[0], sameNode)
		}
		if &got[i].Service.Tags[0] != &got[0].Service.Tags[0] || &got[i].Checks[1].ServiceTags[0] != &got[0].Service.Tags[0] {
			t.Errorf("entry %d has tags of its own", i)
		}
		if got[i].Checks[1] == got[i-1].Checks[1] || got[i].Service == got[i-1].Service {
			t.Errorf("entry %d is not its own", i)
		}
	}
}

func TestDamagedEntriesAreRefused(t *testing.T) {
	entries := pool(t, 3)
	body, err := encodeBody(nil, &entries)
	if err != nil {
		t.Fatal(err)
	}
	for i := range body {
		if _, err := readEntries(body[:i]); err == nil {
			t.Errorf("entries cut off after %d of %d bytes were read", i, len(body))
		}
	}
	for _, c := range []struct{ body, want string }{
		{"\x91\x81\xa4Node\x00", "row 0 of the previous entry"},
		{"\x91\x81\xa6Checks\x91\x07", "row 7 of the previous entry"},
		{"\xdd\xff\xff\xff\xff", "EOF"},
		{"\x91\xa1x", "only encoded map or array"},
	} {
		if _, err := readEntries([]byte(c.body)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want an error with %q", c.body, err, c.want)
		}
	}
	// The decoder must skip unknown fields, which a later release may write.
	mustRead(t, "\x91\x82\xa1x\x92\xc7\x02\x05\x01\x02\xcb\x00\x00\x00\x00\x00\x00\x00\x00\xa4Node\x82\xa1y\xd4\x01\x01\xa2ID\xa1i",
		[]health.Entry{{Node: &catalog.Node{ID: "i"}}})
}

func TestResultRoundTrip(t *testing.T) {
	var full Result
	fill(t, &full)
	for _, r := range []Result{{}, {OK: true}, {Err: &mvcc.Error{Code: mvcc.Invalid, Text: "no"}}, {Txn: &health.Outcome{Results: []health.TxnResult{}}}, full} {
		b, err := EncodeResult(r)
		if err != nil {
			t.Fatal(err)
		}
		got, err := DecodeResult(b)
		if err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("got %+v (%v), want %+v", got, err, r)
		}
	}
}

func TestBytesThatAreNoQueryAndNoAnswer(t *testing.T) {
	get, err := EncodeQuery(&kv.Get{Key: "key"})
	if err != nil {
		t.Fatal(err)
	}
	answer, err := EncodeQueryResult([]string{"a", "b"})
	if err != nil {
		t.Fatal(err)
	}
	_, none := DecodeQuery(nil)
	_, kind := DecodeQuery([]byte{99, 1})
	_, form := DecodeQuery([]byte{get[0], 2})
	_, cut := DecodeQuery(get[:len(get)-2])
	_, noAnswer := DecodeQueryResult(&kv.Keys{}, answer[:1])
	_, otherAnswer := DecodeQueryResult(&kv.Get{}, answer)
	_, otherForm := DecodeQueryResult(&kv.Keys{}, append([]byte{answer[0], 2}, answer[2:]...))
	_, cutAnswer := DecodeQueryResult(&kv.Keys{}, answer[:len(answer)-1])
	_, noQuery := DecodeQueryResult(struct{}{}, answer)
	_, emptyResult := DecodeResult(nil)
	_, formResult := DecodeResult([]byte{2})
	_, cutResult := DecodeResult([]byte{1, 0x83})
	_, wrongQuery := EncodeQuery(&kv.Set{})
	_, wrongAnswer := EncodeQueryResult(3)
	for _, c := range []struct {
		err  error
		want string
	}{
		{none, "a query of 0 bytes is shorter than its header of 2"},
		{kind, "a query of kind 99 needs a newer Muster: this release supports protocol version " + fmt.Sprint(ProtocolVersion)},
		{form, "a query in format 2 needs a newer Muster"},
		{cut, "cannot decode the body of a query of kind 16"},
		{noAnswer, "a response of 1 bytes is shorter"},
		{otherAnswer, "unexpected response kind 18: expected kind 16 (*kv.Entry)"},
		{otherForm, "a response in format 2 needs a newer Muster"},
		{cutAnswer, "cannot decode the body of a response of kind 18"},
		{noQuery, "unknown query type struct {}"},
		{emptyResult, "a result of 0 bytes"},
		{formResult, "a result in format 2 needs a newer Muster"},
		{cutResult, "cannot decode a result"},
		{wrongQuery, "cannot encode a query of type *kv.Set"},
		{wrongAnswer, "cannot encode a response of type int"},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("got %v, want an error with %q", c.err, c.want)
		}
	}
}

func TestStampSetsTheTimeAlone(t *testing.T) {
	b := mustEncode(t, &kv.Set{Key: "a"})
	was := append([]byte{}, b...)
	Stamp(b, 77)
	e, cmd, err := Decode(b)
	if err != nil || e.At != 77 || e.Origin != testOrigin || cmd.(*kv.Set).Key != "a" {
		t.Errorf("%+v %+v %v", e, cmd, err)
	}
	Stamp(b, -5)
	if e, _, err := Decode(b); err != nil || e.At != 0 {
		t.Errorf("a time before 1970: %+v, %v", e, err)
	}
	Stamp(b, 1_700_000_000_123)
	if !bytes.Equal(b, was) {
		t.Error("more than the time was changed")
	}
	Stamp(b[:headerLength-1], 5)
	if !bytes.Equal(b, was) {
		t.Error("what is too short for an entry was changed")
	}
	Stamp(nil, 5)
}

func FuzzDecodeQuery(f *testing.F) {
	for _, kind := range queryKinds() {
		q := newQuery(kind)
		fill(f, q)
		b, err := EncodeQuery(q)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	m := NewMachine()
	for i, l := range randomLog(f, 11, 200) {
		l.Index = uint64(i + 1)
		m.Apply(l)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := DecodeQuery(b)
		if err != nil {
			return
		}
		a, err := m.View().Query(q, nil)
		if err != nil {
			if code := mvcc.CodeOf(err); code != mvcc.Internal && code != mvcc.Compacted && code != mvcc.Invalid {
				t.Error(err)
			}
			return
		}
		mustAnswer(t, q, a.Value)
	})
}

func FuzzDecodeAnswer(f *testing.F) {
	for _, kind := range queryKinds() {
		a, err := newView().Query(newQuery(kind), nil)
		if err != nil {
			f.Fatal(err)
		}
		for _, value := range variants(f, reflect.TypeOf(a.Value)) {
			b, err := EncodeQueryResult(value)
			if err != nil {
				f.Fatal(err)
			}
			f.Add(kind, b)
		}
	}
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		q := newQuery(kind)
		if q == nil {
			return
		}
		value, err := DecodeQueryResult(q, b)
		if err != nil {
			return
		}
		mustAnswer(t, q, value)
	})
}

func FuzzDecodeResult(f *testing.F) {
	var full Result
	fill(f, &full)
	b, err := EncodeResult(full)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeResult(b)
		if err != nil {
			return
		}
		if _, err := EncodeResult(r); err != nil {
			t.Error(err)
		}
	})
}
