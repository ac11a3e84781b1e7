package remote

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/forward/forwardtest"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

type kind = method.Kind

const read, change, command = method.Read, method.Change, method.Command

var dc2 = mvcc.ReadOptions{Datacenter: "dc2"}

func send(ctx context.Context, r *Router, k kind) (err error) {
	switch k {
	case command:
		_, err = r.Apply(ctx, mvcc.WriteOptions{Datacenter: "dc2"}, &kv.Set{Key: "a"})
	case change:
		_, err = r.Call(ctx, dc2, method.OperatorChange, "", nil)
	default:
		_, _, err = r.Read(ctx, dc2, &kv.Get{Key: "a"})
	}
	return err
}

func TestRetries(t *testing.T) {
	stopping, noLeader := &mvcc.Error{Code: mvcc.ShuttingDown}, &mvcc.Error{Code: mvcc.NoLeader}
	for name, tt := range map[string]struct {
		kind         kind
		first, other error
		want         mvcc.Code
		requests     int
		took         time.Duration
	}{
		"read":                     {read, nil, nil, 0, 1, roundTrip},
		"read, broken connection":  {read, io.EOF, nil, 0, 2, 2 * roundTrip},
		"read, silent server":      {read, errSilent, nil, 0, 2, 3*roundTrip + overdueMargin},
		"read, denied":             {read, &mvcc.Error{Code: mvcc.Denied}, nil, mvcc.Denied, 1, roundTrip},
		"read, all killed":         {read, errRefused(), errRefused(), mvcc.Unreachable, 2, 2 * roundTrip},
		"read, no leader":          {read, noLeader, noLeader, mvcc.NoLeader, 2, 2 * roundTrip},
		"write, killed server":     {command, errRefused(), nil, 0, 2, 2 * roundTrip},
		"write, stopping server":   {command, stopping, nil, 0, 2, 2 * roundTrip},
		"write, broken connection": {command, io.EOF, nil, mvcc.Timeout, 1, roundTrip},
		"write, silent server":     {command, errSilent, nil, mvcc.Timeout, 1, rpc.CallDialTimeout + roundTrip},
		"change, stopping server":  {change, stopping, nil, mvcc.Timeout, 1, roundTrip},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, g := newFake(t)
			w.set(g.datacenters["dc2"].candidates("")[0].server.id, tt.first)
			w.set("dc2", tt.other)
			began := time.Now()
			err := send(t.Context(), g.Router, tt.kind)
			if mvcc.CodeOf(err) != tt.want || w.requests() != tt.requests || time.Since(began) != tt.took {
				t.Errorf("%s: got %v after %d requests and %v; want %+v", name, err, w.requests(), time.Since(began), tt)
			}
		})
	}
}

func TestProbesDivertWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g := newFake(t)
		w.set(g.datacenters["dc2"].candidates("")[0].server.id, errSilent)
		time.Sleep(2 * time.Second)
		if err := send(t.Context(), g.Router, command); err != nil {
			t.Error(err)
		}
	})
}

func TestSilentDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g := newFake(t)
		time.AfterFunc(time.Minute, func() { w.set("dc2", errSilent) })
		began := time.Now()
		_, _, err := g.Read(t.Context(), mvcc.ReadOptions{Datacenter: "dc2", Index: 1, Wait: 5 * time.Minute}, &kv.Get{Key: "a"})
		if took := time.Since(began) - time.Minute; took < 3*time.Second || took > 5*time.Second+roundTrip ||
			err == nil || !strings.HasPrefix(err.Error(), "Remote DC has no server currently reachable: dc2") {
			t.Errorf("a blocking query returned %v after %v of silence", err, took)
		}
		began = time.Now()
		if err := send(t.Context(), g.Router, command); mvcc.CodeOf(err) != mvcc.Unreachable || time.Since(began) > 0 {
			t.Errorf("a new request returned %v after %v", err, time.Since(began))
		}
		w.set("dc2", nil)
		time.Sleep(5 * time.Second)
		if err := send(t.Context(), g.Router, read); err != nil {
			t.Errorf("after the recovery: %v", err)
		}
	})
}

func TestOutageOfADatacenterIsReportedWhileItLasts(t *testing.T) {
	for name, end := range map[string]func(*fakeWAN, *Gateway){
		"it responds again": func(w *fakeWAN, _ *Gateway) { w.set("dc2", nil) },
		"it is removed":     func(_ *fakeWAN, g *Gateway) { g.datacenters["dc2"].stop(errNoPath) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, g := newFake(t)
				w.set("dc2", errSilent)
				time.Sleep(time.Hour)
				during := w.reported.Count()
				end(w, g)
				time.Sleep(10 * time.Second)
				if after := w.reported.Count(); during != 1 || after != 0 {
					t.Errorf("%d faults during the outage and %d after it, want 1 and 0", during, after)
				}
			})
		})
	}
}

func TestPendingWriteIsUncertain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g := newFake(t)
		w.set("dc2", errSilent)
		time.Sleep(4 * time.Second)
		err := send(t.Context(), g.Router, command)
		if mvcc.CodeOf(err) != mvcc.Timeout || !strings.HasPrefix(err.Error(), "Remote DC has no server") || !strings.HasSuffix(err.Error(), textUncertain) {
			t.Errorf("got %v", err)
		}
	})
}

func TestBlockingQueriesAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g := newFake(t)
		changed := make(chan struct{})
		w.serve = func(_ context.Context, q *rpc.QueryRequest) any {
			if q.Options.Wait > 0 {
				<-changed
			}
			return &kv.Entry{Key: q.Options.Datacenter + q.Token}
		}
		block := func(datacenter, token string, wait time.Duration, want string) {
			value, _, err := g.Read(t.Context(), mvcc.ReadOptions{Datacenter: datacenter, Token: token, Index: 7, Wait: wait}, &kv.Get{Key: "a"})
			if err != nil || value.(*kv.Entry).Key != want {
				t.Errorf("got %v, %v; want the result for %s", value, err, want)
			}
		}
		var long, short sync.WaitGroup
		for i := range time.Duration(500) {
			long.Go(func() { block("dc2", "", time.Minute+i*time.Millisecond, "dc2") })
			short.Go(func() { block("dc2", "", time.Second+i*time.Millisecond, "dc2") })
		}
		if synctest.Wait(); w.requests() != 1 {
			t.Errorf("1,000 callers sent %d requests", w.requests())
		}
		if short.Wait(); w.requests() != 2 {
			t.Errorf("%d requests after half of the callers timed out, want 2", w.requests())
		}
		long.Go(func() { block("dc3", "", time.Minute, "dc3") })
		long.Go(func() { block("dc2", "secret", time.Minute, "dc2secret") })
		long.Go(func() { block("dc2", "local", time.Minute, "dc2") }) // a local token is sent to dc2 as the anonymous token
		synctest.Wait()
		close(changed)
		if long.Wait(); w.requests() != 5 || len(g.polls) > 0 {
			t.Errorf("%d requests and %d open polls, want 5 and 0", w.requests(), len(g.polls))
		}
	})
}

func TestFailover(t *testing.T) {
	list := func(names ...string) prepared.Failover { return prepared.Failover{Datacenters: names} }
	for _, tt := range []struct {
		failover        prepared.Failover
		token           acl.Secret
		healthy, silent string
		datacenter      string
		failovers       int
	}{
		{list("dc9", "dc1", "dc3", "dc2"), "", "dc2 dc3", "", "dc3", 1},
		{list("dc3", "dc2"), "", "dc2", "", "dc2", 2},
		{list("dc3", "dc2"), "", "dc2", "dc3", "dc2", 2},
		{list("dc3", "dc2"), "", "", "dc2 dc3", "", 2},
		{list("dc3", "dc3", "dc2"), "", "dc2", "dc3", "dc2", 3},
		{list("dc3", "dc2"), "", "", "dc2", "dc3", 2},
		{list("dc3", "dc2"), "", "", "dc3", "dc2", 2},
		{list("dc2", "dc3"), "", "", "", "dc3", 2},
		{prepared.Failover{NearestN: 5, Datacenters: []string{"dc2"}}, "", "", "", "dc3", 2},
		{prepared.Failover{NearestN: 1}, "", "dc3", "", "dc2", 1},
		{prepared.Failover{Targets: []prepared.Target{{Peer: "p"}, {Datacenter: "dc2"}}}, "", "dc2", "", "dc2", 1},
		{list("dc2"), "global", "dc2", "", "dc2", 1},
		{list("dc2"), "local", "dc2", "", "", 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, g := newFake(t)
			healthy := strings.Fields(tt.healthy)
			w.serve = func(_ context.Context, q *rpc.QueryRequest) any {
				if !slices.Contains(healthy, q.Options.Datacenter) || q.Token != string(tt.token) {
					return &prepared.Found{}
				}
				return &prepared.Found{Entries: []health.Entry{{Node: &catalog.Node{}, Service: &catalog.Service{}}}}
			}
			for name := range strings.FieldsSeq(tt.silent) {
				w.set(name, errSilent)
			}
			began := time.Now()
			got, _ := g.Failover(t.Context(), mvcc.ReadOptions{}, &prepared.Query{Token: tt.token, Service: prepared.Service{Service: "web", Failover: tt.failover}})
			if got.Datacenter != tt.datacenter || got.Failovers != tt.failovers ||
				(len(got.Entries) > 0) != slices.Contains(healthy, tt.datacenter) || time.Since(began) >= 2*time.Second {
				t.Errorf("%+v: got %+v after %v", tt, got, time.Since(began))
			}
			if err := got.Err(); (err != nil) != (tt.healthy == "" && tt.silent != "") {
				t.Errorf("%+v: the error is %v", tt, err)
			}
		})
	}
}

// lanPool has two local servers.
type lanPool struct{}

func (lanPool) RTT(string) (time.Duration, bool) { return 0, false }
func (lanPool) Servers() []gossip.Member {
	tags := map[string]string{"dc": "dc1"}
	return []gossip.Member{{ID: "dc1-a", Status: gossip.Alive, Tags: tags}, {ID: "dc1-b", Status: gossip.Alive, Tags: tags}}
}

func (lanPool) Leaving() bool         { return false }
func (lanPool) Expects(string) bool   { return false }
func (lanPool) FollowsRecovery() bool { return false }

func TestRelay(t *testing.T) {
	for name, tt := range map[string]struct {
		kind         kind
		first, other error
		want         mvcc.Code
		requests     int
		demoted      bool
	}{
		"target unreachable":    {read, unreachable("dc2", io.EOF), nil, mvcc.Unreachable, 1, false},
		"target without leader": {command, &mvcc.Error{Code: mvcc.NoLeader}, nil, mvcc.NoLeader, 1, false},
		"target timed out":      {read, fmt.Errorf("%w", context.DeadlineExceeded), nil, mvcc.Internal, 1, false},
		"local server killed":   {command, errRefused(), nil, 0, 2, true},
		"write interrupted":     {command, io.EOF, nil, mvcc.Timeout, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := newFake(t)
			local := forwardtest.New(forward.Config{Datacenter: "dc1", Pool: lanPool{}, Calls: w})
			first := local.Servers.List()[0]
			w.set(first, tt.first)
			w.set("dc1", tt.other)
			err := send(t.Context(), Through(local), tt.kind)
			if demoted := local.Servers.List()[0] != first; mvcc.CodeOf(err) != tt.want || w.requests() != tt.requests || demoted != tt.demoted {
				t.Errorf("%s: got %v after %d requests, demoted: %v", name, err, w.requests(), demoted)
			}
		})
	}
}

func FuzzUnwrap(f *testing.F) {
	f.Add([]byte("\x03\x02id\xe4{}"))
	f.Add([]byte("\x01\xff"))
	f.Fuzz(func(t *testing.T, body []byte) {
		body = append([]byte{method.Relay.Number}, body...)
		if r, err := unwrap(&rpc.QueryRequest{Query: body}); err == nil && !bytes.Equal(r.wrap().body, body) {
			t.Errorf("%q is decoded as %+v", body, r)
		}
	})
}

// An unknown datacenter may have instances, so an empty result would be a guess.
func TestFailoverToAnUnknownDatacenter(t *testing.T) {
	for _, tt := range []struct {
		failover prepared.Failover
		fails    bool
	}{
		{prepared.Failover{Datacenters: []string{"dc2", "dc9"}}, true},
		{prepared.Failover{Targets: []prepared.Target{{Datacenter: "dc9"}}}, true},
		{prepared.Failover{Datacenters: []string{"dc1", "", "dc2"}}, false},
		{prepared.Failover{Targets: []prepared.Target{{Peer: "p", Datacenter: "dc9"}, {}}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, g := newFake(t)
			w.serve = func(context.Context, *rpc.QueryRequest) any { return &prepared.Found{} }
			got, _ := g.Failover(t.Context(), mvcc.ReadOptions{}, &prepared.Query{Service: prepared.Service{Service: "web", Failover: tt.failover}})
			if err := got.Err(); (err != nil) != tt.fails || (tt.fails && !strings.Contains(err.Error(), `"dc9"`)) {
				t.Errorf("%+v: the error is %v", tt.failover, err)
			}
		})
	}
}
