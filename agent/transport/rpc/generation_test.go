package rpc

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

var (
	testGeneration = mvcc.Generation{Known: true, Cluster: 1 << 63, Recovery: 1 << 50}
	testLineage    = mvcc.Lineage{Began: 1 << 51, Cluster: 1 << 62, First: 3, Last: 4, Age: time.Hour}
	cachedMeta     = mvcc.Meta{Index: 7, Cached: true, Generation: testGeneration, Lineage: testLineage}
	testDenial     = &Denial{&mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}, mvcc.Meta{KnownLeader: true, Generation: testGeneration, Lineage: testLineage}}
)

func TestRepliesCarryTheGeneration(t *testing.T) {
	n := start(t, handler{query: func(_ context.Context, _ *QueryRequest, send func(Reply) error) error {
		_ = send(Reply{Meta: cachedMeta})
		return testDenial
	}}, nil)
	var got mvcc.Meta
	err := client(t, n, nil).Query(t.Context(), "a", &QueryRequest{}, func(r Reply) error { got = r.Meta; return nil })
	if d, ok := errors.AsType[*Denial](err); got != cachedMeta || !ok || d.Meta != testDenial.Meta || mvcc.CodeOf(err) != mvcc.Denied || err.Error() != "ACL not found" {
		t.Errorf("got %+v and %#v", got, err)
	}
}
