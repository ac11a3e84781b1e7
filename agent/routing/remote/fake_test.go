package remote

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident/incidenttest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

const roundTrip = 80 * time.Millisecond

// fakeWAN simulates the datacenters dc2 and dc3 with the servers DC-a and DC-b, as seen from dc1.
type fakeWAN struct {
	// serve returns the result of a query.
	serve func(ctx context.Context, q *rpc.QueryRequest) any
	// reported tracks the faults that the gateway has logged.
	reported incidenttest.Faults

	mu     sync.Mutex
	faults map[string]error // by server or datacenter
	calls  int              // the number of calls, not counting probes
}

// errSilent is the fault of a server that never responds.
var errSilent = context.DeadlineExceeded

// errRefused returns the error of a call that could not be sent.
func errRefused() error {
	c := rpc.NewClient(rpc.ClientConfig{})
	_ = c.Close()
	_, err := c.Apply(context.Background(), "closed", &rpc.ApplyRequest{})
	return err
}

// newFake returns a Gateway that has probed all servers. It must be called in a synctest bubble.
func newFake(t *testing.T) (*fakeWAN, *Gateway) {
	w := &fakeWAN{faults: map[string]error{}, serve: func(ctx context.Context, q *rpc.QueryRequest) any {
		backoff.Sleep(ctx, q.Options.Wait)
		return &kv.Entry{Key: q.Options.Datacenter + q.Token}
	}}
	g := NewGateway(Config{
		Datacenter: "dc1", Pool: w, Connector: w, State: w, Metrics: w, Logger: slog.New(&w.reported),
	})
	t.Cleanup(func() { _ = g.Close() })
	g.sync()
	time.Sleep(2 * roundTrip)
	return w, g
}

func (w *fakeWAN) set(name string, fault error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults[name] = fault
}

func (w *fakeWAN) requests() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls
}

func (w *fakeWAN) deliver(ctx context.Context, id string, probe bool) error {
	datacenter, _, _ := strings.Cut(id, "-")
	w.mu.Lock()
	fault := cmp.Or(w.faults[id], w.faults[datacenter])
	if !probe {
		w.calls++
	}
	w.mu.Unlock()
	if fault == errSilent {
		backoff.Sleep(ctx, rpc.CallDialTimeout)
	}
	backoff.Sleep(ctx, roundTrip)
	return cmp.Or(ctx.Err(), fault)
}

func (w *fakeWAN) Apply(ctx context.Context, id string, _ *rpc.ApplyRequest) ([]byte, error) {
	if err := w.deliver(ctx, id, false); err != nil {
		return nil, err
	}
	return state.EncodeResult(state.Result{OK: true})
}

func (w *fakeWAN) Query(ctx context.Context, id string, q *rpc.QueryRequest, each func(rpc.Reply) error) (err error) {
	probe, reply := q.Query[0] == method.Probe.Number, rpc.Reply{Meta: mvcc.Meta{KnownLeader: true}}
	if err = w.deliver(ctx, id, probe); err == nil && !probe {
		reply.Body, err = state.EncodeQueryResult(w.serve(ctx, q))
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	return each(reply)
}

func (w *fakeWAN) Servers(datacenter string) []wan.Server {
	if !slices.Contains(w.Datacenters(), datacenter) {
		return nil
	}
	servers := make([]wan.Server, 2)
	servers[0].ID, servers[1].ID = datacenter+"-a", datacenter+"-b"
	return servers
}

func (*fakeWAN) Datacenters() []string                 { return []string{"dc1", "dc2", "dc3"} }
func (*fakeWAN) Subscribe() (<-chan struct{}, func())  { return nil, func() {} }
func (*fakeWAN) Reachable(string) bool                 { return true }
func (*fakeWAN) Forget(string)                         {}
func (*fakeWAN) Renew()                                {}
func (*fakeWAN) Close() error                          { return nil }
func (*fakeWAN) Count(string)                          {}
func (*fakeWAN) IsLocalToken(secret string) bool       { return secret == "local" }
func (w *fakeWAN) Connect(string, rpc.Resolver) Client { return w }
