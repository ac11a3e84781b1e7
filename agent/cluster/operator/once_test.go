package operator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// slowCaller simulates servers that execute each request after a delay.
type slowCaller struct {
	deafCaller
	asked chan string
	takes time.Duration
}

func (c slowCaller) Query(_ context.Context, to string, _ *rpc.QueryRequest, each func(rpc.Reply) error) error {
	c.asked <- to
	time.Sleep(c.takes)
	return each(rpc.Reply{Body: []byte(`{"Servers":[]}`)})
}

// An operation that changes the Raft membership or the leader is sent to only one server, however
// slow that server is. A slow read is also sent to a second server.
func TestClientAgentOperatesOnce(t *testing.T) {
	const slow = 1500 * time.Millisecond // longer than the second after which a read also goes to another server
	synctest.Test(t, func(t *testing.T) {
		caller := slowCaller{asked: make(chan string, 9), takes: slow}
		o := &Operator{Servers: newServers("c", caller)}
		expect := func(what string, want int, err error) {
			t.Helper()
			time.Sleep(2 * slow)
			if got := len(caller.asked); err != nil || got != want {
				t.Errorf("%s was asked of %d servers, want %d: %v", what, got, want, err)
			}
			for len(caller.asked) > 0 {
				<-caller.asked
			}
		}
		expect("a transfer", 1, o.TransferLeader(t.Context(), mvcc.WriteOptions{}, ""))
		expect("a removal", 1, o.RemovePeer(t.Context(), mvcc.WriteOptions{}, apitype.PeerName{ID: "b"}))
		_, err := o.RaftConfiguration(t.Context(), mvcc.ReadOptions{})
		expect("the configuration", 2, err)
	})
}
