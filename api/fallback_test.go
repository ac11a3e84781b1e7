package api

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// outageStore serves stale discovery reads with the metadata in meta. While meta has no known
// leader, all other reads fail after 7 seconds.
type outageStore struct {
	apitype.Store
	meta mvcc.Meta
}

func (s *outageStore) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	var entries []health.Entry
	for _, node := range []string{"a", "b"} {
		entries = append(entries, health.Entry{Node: &catalog.Node{Name: node}, Service: &catalog.Service{Node: node, ID: "web-" + node, Name: "web"}})
	}
	var value any
	switch q.(type) {
	case *health.ServiceQuery:
		value = entries
	case *prepared.Execute:
		value = &prepared.Found{Entries: entries}
	case *catalog.Instances:
		value = []*catalog.Instance{{Node: entries[0].Node, Service: entries[0].Service}}
	case *catalog.Services:
		value = catalog.ServiceTags{{Name: "web"}}
	}
	meta := s.meta
	switch meta.Mode = o.Mode; {
	case o.Token == "revoked" && o.Mode != mvcc.Stale:
		return nil, meta, &mvcc.Error{Code: mvcc.Denied}
	case meta.HeldInstances > 0 && o.Mode != mvcc.Stale:
		return nil, meta, &mvcc.Error{Code: mvcc.Incomplete}
	case meta.KnownLeader, value != nil && o.Mode == mvcc.Stale && (o.MaxStale == 0 || meta.LastContact <= o.MaxStale):
		return value, meta, nil
	}
	select {
	case <-ctx.Done():
		return nil, meta, ctx.Err()
	case <-time.After(7 * time.Second):
		return nil, meta, &mvcc.Error{Code: mvcc.NoLeader}
	}
}

func TestCachedFallsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, store := newCachingMocks().handler(t), new(outageStore)
		h.Store = store
		up, held := mvcc.Meta{KnownLeader: true}, mvcc.Meta{KnownLeader: true, HeldInstances: 2}
		down := mvcc.Meta{Cached: true, LastContact: 90 * time.Second}
		const web, cached, failed = "health/service/web?cached", "200 0s stale false 90000 HIT 90", "500 7s"
		for _, step := range []struct {
			meta                  mvcc.Meta
			target, control, want string
		}{
			{up, web, "", "200 0s leader true 0 MISS"},
			{up, web + "&token=revoked", "", "403 0s"},
			{held, web, "", "200 0s stale true 0 HIT 0 2"},
			{held, web + "&token=revoked", "", "200 0s stale true 0 MISS 2"},
			{held, "health/service/web", "", "503 0s"},
			{down, web, "", "200 1s stale false 90000 HIT 90"},
			{down, web, "", cached},
			{down, web + "&near=b&pick=1", "", cached},
			{down, "catalog/service/web?cached&near=_agent", "", cached},
			{down, "catalog/services?cached", "", cached},
			{down, "catalog/services?cached&filter=ServiceName==web", "", cached},
			{down, "query/q/execute?cached", "", cached},
			{down, "health/service/web?stale", "", "200 0s stale false 90000 90"},
			{down, "health/service/web", "", failed},
			{down, "catalog/nodes?cached", "", failed},
			{down, web, "max-age=100", cached},
			{down, web, "max-age=10", failed},
			{down, web, "max-age=0, stale-if-error=100", cached},
			{down, web, "stale-if-error=10", failed},
			{down, web, "stale-if-error=0", failed},
			{down, web + "&max_stale=10s", "max-age=100", failed},
			{down, web, "must-revalidate, max-age=100", failed},
			{down, web + "&stale", "must-revalidate", "500 0s"},
			{up, web, "", "200 0s leader true 0 HIT 0"},
		} {
			store.meta = step.meta
			began := time.Now()
			w := do(t, h, "GET /v1/"+step.target, "", "Cache-Control", step.control)
			got := []string{fmt.Sprint(w.Code), time.Since(began).String()}
			for _, name := range []string{"X-Consul-Effective-Consistency", "X-Consul-KnownLeader", "X-Consul-LastContact", "X-Cache", "Age", "X-Muster-Held"} {
				got = append(got, w.Header().Values(name)...)
			}
			if got := strings.Join(got, " "); got != step.want {
				t.Errorf("%s with %q: got %q, want %q", step.target, step.control, got, step.want)
			}
		}
		store.meta = down
		if body := do(t, h, "GET /v1/"+web+"&near=b", "").Body.String(); strings.Index(body, "web-b") >= strings.Index(body, "web-a") {
			t.Errorf("the instance on the origin is not first: %s", body)
		}
	})
}

func TestCachedReadSurvivesARateLimit(t *testing.T) {
	current, outdated := &outageStore{meta: mvcc.Meta{KnownLeader: true}}, &outageStore{meta: mvcc.Meta{Cached: true}}
	for name, c := range map[string]struct {
		refusal        mvcc.Code
		cache          apitype.Reader
		query, control string
		want           int
	}{
		"the agent's limit":  {mvcc.RetryElsewhere, current, "?cached", "", 200},
		"the servers' limit": {mvcc.RetryLater, current, "?cached&stale", "", 200},
		"without ?cached":    {mvcc.RetryElsewhere, current, "", "", 429},
		"on a server":        {mvcc.RetryElsewhere, nil, "?cached", "", 429},
		"an outdated result": {mvcc.RetryElsewhere, outdated, "?cached", "", 429},
		"must-revalidate":    {mvcc.RetryElsewhere, current, "?cached", "must-revalidate", 429},
		"a blocking query":   {mvcc.RetryElsewhere, current, "?cached&index=7", "", 429},
		"a denial":           {mvcc.Denied, current, "?cached", "", 403},
	} {
		t.Run(name, func(t *testing.T) {
			h := newCachingMocks().handler(t)
			h.Store, h.Cache = refusingStore{code: c.refusal}, c.cache
			if w := do(t, h, "GET /v1/health/service/web"+c.query, "", "Cache-Control", c.control); w.Code != c.want {
				t.Errorf("got status %d, want %d: %s", w.Code, c.want, w.Body)
			}
		})
	}
}

// refusingStore fails every read with one code.
type refusingStore struct {
	apitype.Store
	code mvcc.Code
}

func (s refusingStore) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return nil, mvcc.Meta{}, &mvcc.Error{Code: s.code}
}

func TestDefaultReadsFallBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newCachingMocks()
		m.config.DiscoveryFallbackMaxStale = time.Hour
		h := m.handler(t)
		store := &outageStore{Store: h.Store}
		h.Store = store
		up, held := mvcc.Meta{KnownLeader: true}, mvcc.Meta{KnownLeader: true, HeldInstances: 2}
		down, expired := mvcc.Meta{Cached: true, LastContact: time.Minute}, mvcc.Meta{Cached: true, LastContact: 2 * time.Hour}
		const web, failed = "GET /v1/health/service/web", "500 7s "
		const register = "PUT /v1/catalog/register\n" + `{"Node": "a", "Address": "192.0.2.1"`
		for i, step := range []struct {
			meta          mvcc.Meta
			request, want string
		}{
			{up, web, "200 0s leader"},
			{up, web + "?index=1", "200 0s stale"},
			{up, web + "?token=revoked", "403 0s "},
			{held, web, "200 0s stale"},
			{held, web + "?leader", "503 0s "},
			{down, web + "?dc=other", "200 1s stale"},
			{down, web + "?at=1", "200 1s stale"},
			{up, web, "200 0s leader"}, // none of these was an outage
			{down, web, "200 1s stale"},
			{down, "GET /v1/catalog/services", "200 0s stale"},
			{up, web, "200 0s stale"}, // a server may not have noticed the outage yet
			{up, register + `, "Datacenter": "other"}`, "200 0s "},
			{up, web, "200 0s stale"},
			{up, register + "}", "200 0s "},
			{up, web, "200 0s leader"},
			{down, web, "200 1s stale"},
			{down, web + "?leader", failed},
			{down, web + "?consistent", failed},
			{down, "GET /v1/kv/a", failed},
			{expired, web, failed},
			{up, web, "200 0s leader"},
		} {
			store.meta = step.meta
			began := time.Now()
			request, body, _ := strings.Cut(step.request, "\n")
			w := do(t, h, request, body)
			if got := fmt.Sprint(w.Code, " ", time.Since(began), " ", w.Header().Get("X-Consul-Effective-Consistency")); got != step.want {
				t.Errorf("step %d, %s: got %q, want %q", i, step.request, got, step.want)
			}
		}
	})
}
