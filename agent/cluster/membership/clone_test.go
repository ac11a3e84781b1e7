package membership

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// clonePool is the gossip pool of both a client agent and its server.
type clonePool struct {
	listedElsewhere, responds, leadsHere, outage atomic.Bool
	calls, syncs                                 atomic.Int32
}

func (p *clonePool) AnnounceForgotten([]string) error {
	p.syncs.Add(1)
	return nil
}

// Call lets a server handle the request.
func (p *clonePool) Call(ctx context.Context, _ mvcc.ReadOptions, _ method.Method, request []byte) (body []byte, err error) {
	if p.calls.Add(1); p.outage.Load() {
		return nil, errors.New("no server")
	}
	err = (&CloneCheck{Pool: p, Cluster: p}).Serve(ctx, nil, request, func(r rpc.Reply) error {
		body = r.Body
		return nil
	})
	return body, err
}

func (p *clonePool) Process() gossip.Process       { return gossip.Process{Name: "db"} }
func (p *clonePool) ListedElsewhere() bool         { return p.listedElsewhere.Load() }
func (p *clonePool) LeadsHere(netip.AddrPort) bool { return p.leadsHere.Load() }

func (p *clonePool) FindOriginal(gossip.Process) (at netip.AddrPort) {
	if p.responds.Load() {
		return netip.MustParseAddrPort("10.0.0.1:8301")
	}
	return at
}

func TestCloneCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var resumes atomic.Int32
		pool := new(clonePool)
		c := &CloneCheck{Pool: pool, Servers: pool, Cluster: pool, Logger: slog.New(slog.DiscardHandler)}
		go c.Run(t.Context(), func() { resumes.Add(1) })
		step := func(what string, flag *atomic.Bool, value, suspended bool, wantSyncs, wantResumes int32) {
			t.Helper()
			flag.Store(value)
			time.Sleep(3*cloneInterval + time.Millisecond)
			if err := c.Err(t.Context()); (err != nil) != suspended || pool.syncs.Load() != wantSyncs || resumes.Load() != wantResumes {
				t.Fatalf("when %s, the error is %v, with %d syncs of the original and %d of the clone", what, err, pool.syncs.Load(), resumes.Load())
			}
		}
		step("the pool lists the agent's own address", &pool.responds, true, false, 0, 0)
		if pool.calls.Load() != 0 {
			t.Error("an ordinary agent has called a server")
		}
		if pool.listedElsewhere.Store(true); c.Err(t.Context()) == nil {
			t.Error("the clone's first write does not wait for a server's response")
		}
		step("the original keeps running", &pool.responds, true, true, 1, 0)
		step("no server responds", &pool.outage, true, true, 1, 0)
		pool.outage.Store(false)
		step("the original is frozen", &pool.responds, false, false, 1, 1)
		step("the original resumes", &pool.responds, true, true, 2, 1)
		step("the clone gets the original's place", &pool.listedElsewhere, false, false, 2, 2)

		pool.leadsHere.Store(true)
		if pool.listedElsewhere.Store(true); c.Err(t.Context()) != nil {
			t.Error("an agent that responds at two addresses takes itself for a clone")
		}
	})
}
