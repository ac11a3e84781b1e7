package replica

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func registerWeb(t *testing.T, s *Store, port int) {
	t.Helper()
	cmd := &health.Register{
		Node: catalog.Node{Name: "host", Address: "10.0.0.1"}, Service: &catalog.Service{ID: "web", Name: "web", Port: port}}
	if _, err := apply(t.Context(), s, cmd); err != nil {
		t.Fatal(err)
	}
}

// scriptedRights allows every query and hides every instance, or denies every query.
type scriptedRights struct {
	Basic
	mayWait, denies bool
}

func (r scriptedRights) MayWait(*state.View, string, any) bool { return r.mayWait }

func (r scriptedRights) AuthorizeShared(_ *state.View, _ string, q any) (any, filter, string, error) {
	if r.denies {
		return q, nil, "", &mvcc.Error{Code: mvcc.Denied}
	}
	return q, func(any) (any, bool) { return []health.Entry{}, true }, "nothing", nil
}

func TestTryRead(t *testing.T) {
	stale, web := mvcc.ReadOptions{Mode: mvcc.Stale}, &health.ServiceQuery{Service: "web"}
	for name, tc := range map[string]struct {
		options mvcc.ReadOptions
		query   any
		change  func(*testing.T, *Store)
		want    bool
	}{
		"a cached service": {options: stale, query: web, want: true},
		"a node":           {options: stale, query: &catalog.NodeQuery{Name: "host"}, want: true},
		"a filtered service": {stale, web, func(t *testing.T, s *Store) {
			s.Enforcer = scriptedRights{}
			_, _, _ = s.Read(t.Context(), stale, web) // caches the filtered result
		}, true},

		"an uncached service":   {options: stale, query: &health.ServiceQuery{Service: "db"}},
		"a changed service":     {stale, web, func(t *testing.T, s *Store) { registerWeb(t, s, 81) }, false},
		"an unfiltered service": {stale, web, func(_ *testing.T, s *Store) { s.Enforcer = scriptedRights{} }, false},
		"a diverged state": {stale, web, func(t *testing.T, s *Store) {
			_, _ = apply(t.Context(), s, &state.CheckHash{Index: s.Machine.View().Index, Hash: mvcc.Hash{Lo: 1}})
		}, false},
		"a prepared query":   {options: stale, query: &prepared.Execute{Name: "web"}},
		"the default mode":   {query: web},
		"a blocking query":   {options: mvcc.ReadOptions{Mode: mvcc.Stale, Index: 1}, query: web},
		"a point in time":    {options: mvcc.ReadOptions{Mode: mvcc.Stale, AsOf: mvcc.PointInTime{Index: 1}}, query: web},
		"another datacenter": {options: mvcc.ReadOptions{Mode: mvcc.Stale, Datacenter: "far"}, query: web},
		"a rate limit":       {stale, web, func(_ *testing.T, s *Store) { s.SetLimits(Permissive, 100, 100) }, false},
		"a starting server":  {stale, web, func(_ *testing.T, s *Store) { s.caughtUp.Store(false) }, false},
		"a denied token":     {stale, web, func(_ *testing.T, s *Store) { s.Enforcer = scriptedRights{denies: true} }, false},
		"a token that waits": {stale, web, func(_ *testing.T, s *Store) { s.Enforcer = scriptedRights{mayWait: true} }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newLeader(t)
			s.Datacenter = "dc1"
			s.CaughtUp()
			registerWeb(t, s, 80)
			if _, _, err := s.Read(t.Context(), stale, web); err != nil {
				t.Fatal(err)
			}
			if tc.change != nil {
				tc.change(t, s)
			}
			got, gotMeta, ok := s.TryRead(tc.options, tc.query)
			if ok != tc.want {
				t.Fatalf("%s: ok = %t, want %t", name, ok, tc.want)
			}
			if !ok {
				return
			}
			want, wantMeta, err := s.Read(t.Context(), tc.options, tc.query)
			if err != nil || !reflect.DeepEqual(got, want) || gotMeta != wantMeta {
				t.Errorf("%s: got %v with %+v, but Read returns %v with %+v and the error %v", name, got, gotMeta, want, wantMeta, err)
			}
		})
	}
}

func TestTryReadHonorsMaxStale(t *testing.T) {
	withLagPair(t, func(t *testing.T, p *lagPair) {
		p.net.Isolate("b")
		time.Sleep(10 * time.Second)
		for maxStale, want := range map[time.Duration]bool{0: true, time.Minute: true, 5 * time.Second: false} {
			o := mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: maxStale}
			if _, _, ok := p.follower.TryRead(o, &catalog.NodeQuery{Name: "host"}); ok != want {
				t.Errorf("with a limit of %v: ok = %t, want %t", maxStale, ok, want)
			}
		}
	})
}
