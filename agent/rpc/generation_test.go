package rpc

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"

	"github.com/muster-sd/muster/kv/mvcc"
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

// recordedStream records the data that is sent to an agent of an earlier release.
type recordedStream struct {
	olderStream
	sent string
}

func (s *recordedStream) SendMsg(m any) error {
	s.sent += string(m.(mem.BufferSlice).Materialize())
	return nil
}

func TestOlderAgentsGetNoGeneration(t *testing.T) {
	s := new(recordedStream)
	err := errors.Join(sendReply(s, Reply{Meta: cachedMeta}), new(Server).fail(s, t.Context(), testDenial))
	want := string([]byte{wireFormat, replyAnswer, 0, 0, 7, 0, 0, wireFormat, replyError, errorCoded, byte(mvcc.Denied)}) + "ACL not found"
	if err != nil || s.sent != want {
		t.Errorf("sent %q, %v, want %q", s.sent, err, want)
	}
}

// streamOf06 is the stream of an agent of release 0.6.
type streamOf06 struct{ recordedStream }

func (*streamOf06) Context() context.Context {
	return metadata.NewIncomingContext(context.Background(), metadata.Pairs("user-agent", "muster-large-replies muster-generations"))
}

func TestAgentsOf06GetNoLineage(t *testing.T) {
	meta := mvcc.Meta{Index: 7, Generation: mvcc.Generation{Known: true, Cluster: 8, Recovery: 9}, Lineage: testLineage}
	s := new(streamOf06)
	err := errors.Join(sendReply(s, Reply{Meta: meta}), new(Server).fail(s, t.Context(), &Denial{testDenial.Err, meta}))
	want := string([]byte{wireFormat, replyAnswer, answerGeneration, 0, 7, 0, 0, 8, 9, wireFormat, replyError, errorDenial, byte(mvcc.Denied), 0, 8, 9}) + "ACL not found"
	if err != nil || s.sent != want {
		t.Errorf("sent %q, %v, want %q", s.sent, err, want)
	}
}
