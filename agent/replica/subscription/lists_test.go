package subscription

import (
	"reflect"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func TestListsSurviveWrapping(t *testing.T) {
	node, service := &catalog.Node{Name: "n"}, &catalog.Service{ID: "web"}
	for _, c := range []struct{ q, list any }{
		{&health.StateChecks{}, []*health.Check{{ID: "a"}, {ID: "b"}}},
		{&health.StateChecks{}, []*health.Check{}},
		{&health.ServiceChecks{}, []*health.Check(nil)},
		{&catalog.Nodes{}, []*catalog.Node{node}},
		{&catalog.Instances{}, []*catalog.Instance{{Node: node, Service: service}}},
		{&catalog.Services{}, catalog.ServiceTags{{Name: "db", Tags: []string{}}, {Name: "web", Tags: []string{"a"}}}},
		{&health.ServiceQuery{}, []health.Entry{{Node: node, Service: service}}},
	} {
		_, difference, err := encodedDiff(&Result{}, Wrap(c.list))
		if err != nil {
			t.Fatal(err)
		}
		if _, got, err := PatchList(nil, c.q, difference); err != nil || !reflect.DeepEqual(got, c.list) {
			t.Errorf("%T: got %#v, %v, want %#v", c.q, got, err, c.list)
		}
	}
}

func TestPatchListRejectsEntriesWithoutTheirRow(t *testing.T) {
	for _, c := range []struct {
		q     any
		entry health.Entry
	}{
		{&health.StateChecks{}, health.Entry{}},
		{&health.StateChecks{}, health.Entry{Checks: []*health.Check{nil}}},
		{&health.StateChecks{}, health.Entry{Checks: []*health.Check{{}, {}}}},
		{&catalog.Nodes{}, health.Entry{}},
		{&catalog.Instances{}, health.Entry{Node: &catalog.Node{}}},
		{&catalog.Instances{}, health.Entry{Service: &catalog.Service{}}},
		{&catalog.Services{}, health.Entry{}},
	} {
		valid := health.Entry{Node: &catalog.Node{}, Service: &catalog.Service{}, Checks: []*health.Check{{}}}
		_, difference, _ := encodedDiff(&Result{}, []health.Entry{c.entry, valid})
		if _, got, err := PatchList(nil, c.q, difference); err == nil {
			t.Errorf("%T: got %v from %+v, want an error", c.q, got, c.entry)
		}
	}
}
