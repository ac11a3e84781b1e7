package subscription

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

func instance(n int, output string) health.Entry {
	node := fmt.Sprint("node-", n)
	return health.Entry{
		Node:    &catalog.Node{Name: node, Address: "192.0.2.1"},
		Service: &catalog.Service{Node: node, ID: "web", Name: "web", Meta: map[string]string{"a": "1", "b": "2"}},
		Checks:  []*health.Check{{Node: node, ID: "ttl", Status: health.Passing, Output: output}},
	}
}

func instances(n int) []health.Entry {
	list := make([]health.Entry, n)
	for i := range list {
		list[i] = instance(i, "")
	}
	return list
}

// encodedDiff is [Diff] with the difference in its encoded form.
func encodedDiff(old *Result, value any) (*Result, []byte, error) {
	result, d, err := Diff(old, value)
	if err != nil {
		return nil, nil, err
	}
	encoded, err := d.Encode()
	if err == nil && len(encoded) != d.Size() {
		err = fmt.Errorf("the difference has %d bytes, but its Size is %d", len(encoded), d.Size())
	}
	return result, encoded, err
}

// pair is a result on the server and the agent's copy.
type pair struct {
	server, agent *Result
}

// send transfers a value from the server to the agent as a difference, and returns the size of that
// difference.
func (p *pair) send(t *testing.T, q, value any) int {
	t.Helper()
	next, difference, err := encodedDiff(cmp.Or(p.server, &Result{}), value)
	if err != nil {
		t.Fatal(err)
	}
	if p.agent, err = Patch(p.agent, q, difference); err != nil {
		t.Fatal(err)
	}
	whole, fromNothing, _ := encodedDiff(&Result{}, value)
	if again, err := next.Whole().Encode(); err != nil || !bytes.Equal(again, fromNothing) {
		t.Fatalf("the whole result has %d bytes (%v), but the difference from nothing has %d", len(again), err, len(fromNothing))
	}
	if p.server = next; !reflect.DeepEqual(p.agent.Value, value) || p.agent.Checksum != whole.Checksum || p.agent.Bytes != next.Bytes {
		t.Fatalf("the copy is %+v, want %+v", p.agent, whole)
	}
	return len(difference)
}

func TestRandomChanges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var lists, found pair
	list := []health.Entry{}
	for n := range 1500 {
		list = slices.Clone(list)
		for range 1 + random.IntN(3) {
			switch i := random.IntN(len(list) + 1); {
			case i == len(list) || random.IntN(4) == 0:
				list = slices.Insert(list, i, instance(random.Int(), ""))
			case n%7 == 0:
				list = slices.Delete(list, i, min(i+random.IntN(4), len(list)))
			case n%7 == 1:
				list[i].Checks = instance(n, fmt.Sprint(n)).Checks
			case n%7 == 2:
				list[0], list[i] = list[i], list[0]
			case n%7 == 3:
				list[i].Service = new(*list[i].Service) // copy the instance, as applying a traffic policy does
			default:
				list = slices.Delete(list, i, i+1)
			}
		}
		lists.send(t, &health.ServiceQuery{}, list)
		found.send(t, &prepared.Execute{}, &prepared.Found{TTL: fmt.Sprint(n / 10), Entries: list})
	}
}

func TestEveryFieldOfAnEntryIsCompared(t *testing.T) {
	for field := range reflect.TypeFor[health.Entry]().Fields() {
		var p pair
		list := instances(1)
		p.send(t, &health.ServiceQuery{}, list)
		list = slices.Clone(list)
		switch v := reflect.ValueOf(&list[0]).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Int:
			v.SetInt(1)
		default:
			v.SetZero()
		}
		p.send(t, &health.ServiceQuery{}, list)
	}
}

func TestOtherResults(t *testing.T) {
	var p pair
	for _, node := range []*catalog.Node{nil, {Name: "a"}, {Name: "b"}, nil} {
		p.send(t, &catalog.NodeQuery{}, node)
	}
	new(pair).send(t, &prepared.Execute{}, (*prepared.Found)(nil))
	new(pair).send(t, &health.ServiceQuery{}, []health.Entry(nil))
}

func TestDifferenceDoesNotGrowWithTheService(t *testing.T) {
	var p pair
	list := instances(2000)
	p.send(t, &health.ServiceQuery{}, list)
	for name, next := range map[string][]health.Entry{
		"a change":     slices.Replace(slices.Clone(list), 1000, 1001, instance(1000, "failed")),
		"an insertion": slices.Insert(slices.Clone(list), 7, instance(-1, "")),
		"a removal":    slices.Delete(slices.Clone(list), 500, 900),
		"equal rows":   instances(2000),
	} {
		if size := new(p).send(t, &health.ServiceQuery{}, next); size > 300 {
			t.Errorf("%s takes %d bytes", name, size)
		}
	}
}

func TestDifferenceFromAnotherResult(t *testing.T) {
	base, _, _ := encodedDiff(&Result{}, instances(3))
	_, difference, _ := encodedDiff(base, instances(4))
	other, _, _ := encodedDiff(&Result{}, append(instances(2), instance(2, "other")))
	shorter, _, _ := encodedDiff(&Result{}, instances(2))
	for _, old := range []*Result{nil, other, shorter} {
		if r, err := Patch(old, &health.ServiceQuery{}, difference); r != nil || !errors.Is(err, ErrMismatch) {
			t.Errorf("got %v, %v", r, err)
		}
	}
}

func TestMessages(t *testing.T) {
	request := &Request{ID: [16]byte{1}, Serial: 2, Remove: []uint64{3, 300}, Add: []Query{{4, "token", []byte("query"), Checksum{5}}}}
	if got, err := DecodeRequest(request.Encode()); err != nil || !reflect.DeepEqual(got, request) {
		t.Errorf("got %+v, %v", got, err)
	}
	large := []byte(strings.Repeat("x", sharedBytes))
	events := []Event{{Changed, 1, 2, 3, 4, true, [][]byte{{1}, large, {2}}}, {Kind: Confirmed, Number: 9}}
	var batch []byte
	shared, ended := false, false
	w := Writer{Send: func(body []byte, more bool) error {
		batch, ended, shared = append(batch, body...), !more, shared || len(body) > 0 && &body[0] == &large[0]
		return nil
	}}
	for _, e := range events {
		w.Write(&e)
	}
	if err := w.Flush(); err != nil || !ended || !shared {
		t.Errorf("error %v, ended %t, shared %t", err, ended, shared)
	}
	if got, err := decodeBatch(len(batch), batch); err != nil || !reflect.DeepEqual(got, events) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzMessages(f *testing.F) {
	base, whole, _ := encodedDiff(&Result{}, instances(3))
	_, difference, _ := encodedDiff(base, instances(4))
	f.Add(whole)
	f.Add(difference)
	f.Add((&Request{Remove: []uint64{1}, Add: []Query{{Token: "t"}}}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		whole, err := decodeBatch(1<<10, b)
		if halves, other := decodeBatch(1<<10, b[:len(b)/2], b[len(b)/2:]); (err == nil) != (other == nil) || !reflect.DeepEqual(whole, halves) {
			t.Errorf("one reply gives %v (%v), but two give %v (%v)", whole, err, halves, other)
		}
		if r, err := Patch(base, &health.ServiceQuery{}, b); err == nil && r.Checksum != Checksum(b) {
			t.Error("a result with another checksum was accepted")
		}
		if r, err := DecodeRequest(b); err == nil && len(r.Encode()) > len(b) {
			t.Error("a request grew")
		}
	})
}
