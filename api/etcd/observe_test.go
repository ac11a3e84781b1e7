package etcd

import (
	"slices"
	"testing"
	"testing/synctest"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/muster-sd/muster/kv/etcd"
)

// observer is the stream of an Observe call for the name "n". It blocks until the test reads.
type observer struct {
	*rig
	values chan string
}

func (o observer) RecvMsg(m any) error {
	proto.Merge(m.(proto.Message), newLockMessage("LeaderRequest", "n").Interface())
	return nil
}

func (o observer) SendMsg(m any) error {
	kv := lockMessage{m.(proto.Message).ProtoReflect()}.field("kv").Message().Interface().(*mvccpb.KeyValue)
	o.values <- string(kv.Value)
	return nil
}

func TestSlowObserverGetsEachValueOfALeader(t *testing.T) {
	withRig(t, func(r *rig) {
		set := func(key, value string) { r.write(etcd.Op{Put: &etcd.Put{Key: key, Value: []byte(value)}}) }
		s, o := &server{running: r.Context(), Store: r, Cluster: r, Port: r, Budget: testBudget()}, observer{r, make(chan string)}
		set("n/1", "a")
		go func() { _ = s.observe(o) }() // ends with the test
		synctest.Wait()
		set("n/1", "b")
		set("n/1", "c")
		set("n/2", "replaced before it leads")
		set("n/2", "d")
		got := []string{<-o.values, <-o.values}
		r.write(deleteKey("n/1"))
		if got = append(got, <-o.values, <-o.values); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
			r.t.Errorf("got %q", got)
		}
	})
}
