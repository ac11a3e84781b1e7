package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// fakeAgent answers blocking queries of /v1/shares without a network.
type fakeAgent struct {
	mu       sync.Mutex
	shares   Shares
	status   int // the HTTP status of an error response
	err      error
	hangs    bool
	index    int
	changed  chan struct{}
	requests []string
}

// newFake returns a balancer whose agent offers instances.
func newFake(t testing.TB, instances ...InstanceShare) (*Balancer, *fakeAgent) {
	a := &fakeAgent{shares: Shares{Instances: instances}, index: 1, changed: make(chan struct{})}
	c, err := New(&api.Config{Address: "agent.test", HttpClient: &http.Client{Transport: a, Timeout: time.Second}})
	if err != nil {
		t.Fatal(err)
	}
	b := c.Balancer(BalancerOptions{})
	t.Cleanup(b.Close)
	return b, a
}

func (a *fakeAgent) change(edit func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	edit()
	a.index++
	close(a.changed)
	a.changed = make(chan struct{})
}

func (a *fakeAgent) takeRequests() []string {
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	taken := a.requests
	a.requests = nil
	return taken
}

func (a *fakeAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	a.mu.Lock()
	a.requests = append(a.requests, r.URL.RequestURI())
	blocks, changed := r.URL.Query().Get("index") == strconv.Itoa(a.index), a.changed
	wait := time.Duration(0)
	switch {
	case a.hangs:
		wait = time.Hour
	case blocks:
		wait = queryWait
	}
	a.mu.Unlock()
	select {
	case <-changed:
	case <-time.After(wait):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err != nil {
		return nil, a.err
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Consul-Index", strconv.Itoa(a.index))
	w.WriteHeader(max(a.status, http.StatusOK))
	_ = json.NewEncoder(w).Encode(a.shares)
	return w.Result(), nil
}

func serving(id string, share float64) InstanceShare {
	return InstanceShare{ServiceID: id, Address: id, Port: 80, Tier: 1, Share: share, Weight: 1}
}

func TestParseName(t *testing.T) {
	b := new(Client).Balancer(BalancerOptions{})
	for address, want := range map[string]name{
		"web.service.consul":                          {service: "web"},
		"WEB.Service.Consul.:8080":                    {service: "web", port: 8080},
		"web.service.consul:0":                        {service: "web"},
		"v1.2.web.service.dc2.consul":                 {service: "web", tags: "v1.2", datacenter: "dc2"},
		"web.service.dc2.dc.consul":                   {service: "web", datacenter: "dc2"},
		"web.service.dc.consul":                       {service: "web", datacenter: "dc"},
		"service.service.consul":                      {service: "service"},
		"web.service.grpc.port.consul":                {service: "web", portName: "grpc"},
		"v2.web.service.grpc.port.dc2.dc.consul:5432": {service: "web", tags: "v2", portName: "grpc", datacenter: "dc2"},
		"web.service.port.port.dc2.consul":            {service: "web", portName: "port", datacenter: "dc2"},
		"web.service.port.consul":                     {service: "web", datacenter: "port"},
		"web.service.service.port.consul":             {service: "service", tags: "web", datacenter: "port"},
		"web.service..port.consul":                    {},
		"service.consul":                              {},
		"n1.node.consul":                              {},
		"web.weighted.consul":                         {},
		"web.service.a.b.consul":                      {},
		"web.service.consul.test":                     {},
		"web.service.notconsul":                       {},
		"web.service.consul:65536":                    {},
		"[::1]:80":                                    {},
		"/run/web.service.consul.sock":                {},
	} {
		got, ok := b.parseName(address)
		if ok != (want != name{}) || ok && got != want {
			t.Errorf("%s: got %#v, %v, want %#v", address, got, ok, want)
		}
	}
	other := new(Client).Balancer(BalancerOptions{Domain: "SD.example."})
	if _, ok := other.parseName("web.service.sd.example"); !ok {
		t.Error("the configured domain is not recognized")
	}
}

// An agent of an earlier release ignores the name of the port, and would return the default port.
func TestPickPortNeedsTheAgentsConfirmation(t *testing.T) {
	for confirmed, want := range map[string]string{"": "named ports need Muster 0.15", "grpc": "<nil>"} {
		synctest.Test(t, func(t *testing.T) {
			b, a := newFake(t, serving("a", 1))
			a.change(func() { a.shares.PortName = confirmed })
			if _, err := b.PickPort(t.Context(), "web", "grpc"); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("with the port %q in the response, the error is %v", confirmed, err)
			}
			if requests := a.takeRequests(); !strings.Contains(requests[0], "port=grpc") {
				t.Errorf("the requests are %q", requests)
			}
		})
	}
}

func FuzzParseName(f *testing.F) {
	f.Add("v1.web.service.dc2.consul:80")
	b := new(Client).Balancer(BalancerOptions{})
	f.Fuzz(func(t *testing.T, address string) {
		if n, ok := b.parseName(address); ok && !strings.Contains(strings.ToLower(address), n.service+".service.") {
			t.Errorf("%q names %v", address, n)
		}
	})
}

func TestDraw(t *testing.T) {
	standby := func(id string, tier, weight int) InstanceShare {
		return InstanceShare{ServiceID: id, Address: id, Tier: tier, Weight: weight}
	}
	shares := []InstanceShare{
		standby("last-1", 3, 0), serving("a", 0.1), standby("excluded", 0, 1), standby("far-1", 2, 1), serving("b", 0.3),
		standby("far-2", 2, 3), standby("last-2", 3, 0), serving("c", 0.6), {ServiceID: "no address", Tier: 1, Share: 1},
	}
	for resting, want := range map[string]map[string]float64{
		"":                                {"a": 0.1, "b": 0.3, "c": 0.6},
		"c":                               {"a": 0.25, "b": 0.75},
		"a b c":                           {"far-1": 0.25, "far-2": 0.75},
		"a b c far-1 far-2":               {"last-1": 0.5, "last-2": 0.5},
		"a b c far-1 far-2 last-1 last-2": {"a": 0.1, "b": 0.3, "c": 0.6},
	} {
		synctest.Test(t, func(t *testing.T) {
			list := newInstanceList(append([]InstanceShare{}, shares...), 0, nil)
			for e, in := range list.all {
				if strings.Contains(" "+resting+" ", " "+e.ServiceID+" ") {
					in.markFailed()
				}
			}
			const draws = 40000 // the tolerance is eight standard deviations
			got := map[string]float64{}
			for range draws {
				in, _ := list.draw(nil)
				got[in.ServiceID] += 1.0 / draws
			}
			for id, share := range got {
				if want[id] == 0 || math.Abs(share-want[id]) > 0.02 {
					t.Errorf("while %q rest: got %v, want %v", resting, got, want)
				}
			}
		})
	}
}

func TestAttemptsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var instances []InstanceShare
		for i := range 20 {
			instances = append(instances, serving(fmt.Sprint(i), 0.05))
		}
		b, _ := newFake(t, instances...)
		expect := func(when string, want, wantLast int) {
			t.Helper()
			attempts, last := 0, 0
			err := b.try(t.Context(), name{service: "web"}, func(in *instance, isLast bool) (bool, error) {
				in.markFailed()
				attempts++
				if isLast {
					last++
				}
				return true, errno.Refused
			})
			if attempts != want || last != wantLast || !errors.Is(err, errno.Refused) {
				t.Errorf("%s: %d attempts, of which %d are the last, and %v; want %d and %d", when, attempts, last, err, want, wantLast)
			}
		}
		expect("at first", 20, 1)
		expect("while all rest", maxBackoffAttempts, 1)
		for _, seconds := range []time.Duration{5, 10, 20, 40, 60, 60} {
			time.Sleep(seconds*time.Second - time.Millisecond)
			expect("at the end of a rest", maxBackoffAttempts, 1)
			time.Sleep(time.Millisecond)
			expect("after it", 20, 1)
		}
		var reached *instance
		_ = b.try(t.Context(), name{service: "web"}, func(in *instance, _ bool) (bool, error) {
			reached = in
			return false, nil
		})
		if reached.inBackoff() {
			t.Error("an instance rests after a success")
		}
	})
}

func TestErrorsWithoutAList(t *testing.T) {
	for _, c := range []struct {
		name  string
		setup func(*fakeAgent)
		want  error
		text  string
		after time.Duration
	}{
		{name: "no instance", setup: func(*fakeAgent) {}, want: ErrNoInstances, text: `service "web" with tags ["v2"]`},
		{name: "only excluded ones", want: ErrNoInstances, setup: func(a *fakeAgent) {
			a.shares = Shares{Filtered: true, Instances: []InstanceShare{{Address: "a"}}}
		}},
		{name: "hidden", setup: func(a *fakeAgent) { a.shares.Filtered = true }, want: ErrDenied, text: "service:read"},
		{name: "invalid token", setup: func(a *fakeAgent) { a.status = http.StatusForbidden }, want: ErrDenied},
		{name: "refused", setup: func(a *fakeAgent) { a.err = errno.Refused }, want: ErrAgentUnavailable, text: "refused"},
		{name: "no servers", setup: func(a *fakeAgent) { a.status = http.StatusInternalServerError }, want: ErrAgentUnavailable},
		{name: "silent", setup: func(a *fakeAgent) { a.hangs = true }, want: ErrAgentUnavailable, text: "agent.test", after: firstListTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, a := newFake(t)
				c.setup(a)
				began := time.Now()
				for range 2 { // the second call does not wait again
					_, err := b.Pick(t.Context(), "web", "v2")
					for _, kind := range []error{ErrNoInstances, ErrDenied, ErrAgentUnavailable} {
						if errors.Is(err, kind) != (kind == c.want) || !strings.Contains(fmt.Sprint(err), c.text) {
							t.Fatalf("got %v, want only %v, with %q", err, c.want, c.text)
						}
					}
				}
				if took := time.Since(began); took != c.after {
					t.Errorf("the errors took %v, want %v", took, c.after)
				}
				a.change(func() {
					a.shares = Shares{Instances: []InstanceShare{serving("a", 1)}}
					a.status, a.err, a.hangs = 0, nil, false
				})
				time.Sleep(2 * retryPause)
				expectPick(t, b, "a:80", nil)
			})
		})
	}
}

func TestDenialSaysWhetherThereIsAToken(t *testing.T) {
	t.Setenv(api.HTTPTokenFileEnvName, "")
	for token, want := range map[string]string{"": "no token in Config, CONSUL_HTTP_TOKEN or CONSUL_HTTP_TOKEN_FILE", "secret": "the token needs"} {
		t.Setenv(api.HTTPTokenEnvName, token)
		synctest.Test(t, func(t *testing.T) {
			b, a := newFake(t)
			a.shares.Filtered = true
			_, err := b.Pick(t.Context(), "web")
			if !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), want) {
				t.Errorf("with the token %q: got %v, want a denial with %q", token, err, want)
			}
		})
	}
}

func expectPick(t *testing.T, b *Balancer, want string, wantErr error) {
	t.Helper()
	got, err := b.Pick(t.Context(), "web", "v2")
	if !errors.Is(err, wantErr) || err == nil && got.String() != want {
		t.Errorf("got %v, %v, want %s, %v", got, err, want, wantErr)
	}
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, a := newFake(t, serving("a", 1))
		expectRequests := func(period time.Duration, want ...string) {
			t.Helper()
			time.Sleep(period)
			if got := a.takeRequests(); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("got the requests %q, want %q", got, want)
			}
		}
		const first = "/v1/shares/web?stale=&tag=v2"
		if _, err := b.Pick(t.Context(), ""); err == nil {
			t.Error("an empty name is accepted")
		}
		expectRequests(time.Second)
		expectPick(t, b, "a:80", nil)
		expectRequests(30*time.Second, first, "/v1/shares/web?index=1&stale=&tag=v2&wait=1m0s")

		a.change(func() { a.shares.Instances = []InstanceShare{serving("b", 1)} })
		expectRequests(0, "/v1/shares/web?index=2&stale=&tag=v2&wait=1m0s")
		expectPick(t, b, "b:80", nil)

		a.change(func() { a.err = errno.Refused })
		time.Sleep(time.Minute)
		expectPick(t, b, "b:80", nil)
		if retries := a.takeRequests(); len(retries) < 50 || len(retries) > 110 || retries[1] != first {
			t.Errorf("the retries of a minute were %q", retries)
		}

		a.change(func() { a.err, a.status = nil, http.StatusForbidden })
		time.Sleep(2 * retryPause)
		expectPick(t, b, "", ErrDenied)

		time.Sleep(idlePeriod + 2*queryWait)
		a.takeRequests()
		a.change(func() { a.status = 0 })
		expectRequests(time.Hour)
		expectPick(t, b, "b:80", nil)
		for range 3 { // a name in use keeps its list
			time.Sleep(idlePeriod - queryWait)
			a.change(func() { a.err = errno.Refused })
			expectPick(t, b, "b:80", nil)
		}

		b.Close()
		expectPick(t, b, "", net.ErrClosed)
	})
}

func TestChurnIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, a := newFake(t, serving("a", 1))
		expectPick(t, b, "a:80", nil)
		for range 999 {
			time.Sleep(time.Millisecond)
			a.change(func() {})
		}
		if requests := a.takeRequests(); len(requests) != 10 {
			t.Errorf("%d requests in a second, want 10", len(requests))
		}
	})
}

func TestWaitForTheFirstListEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, a := newFake(t)
		a.hangs = true
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.Pick(ctx, "web", "v2"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v after the deadline", err)
		}
		time.AfterFunc(time.Second, b.Close)
		expectPick(t, b, "", net.ErrClosed)
	})
}

func TestNamesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, a := newFake(t, serving("a", 1))
		expectPick(t, b, "a:80", nil)
		time.Sleep(time.Second)
		a.mu.Lock()
		a.shares.Instances = nil // for new names
		a.mu.Unlock()
		for i := range 3 * maxNames {
			if _, err := b.Pick(t.Context(), fmt.Sprint(i)); !errors.Is(err, ErrNoInstances) {
				t.Fatal(err)
			}
		}
		expectPick(t, b, "a:80", nil)
		time.Sleep(time.Second)
		a.takeRequests()
		a.change(func() { a.shares.Instances = []InstanceShare{serving("a", 1)} })
		if watches := len(a.takeRequests()); watches != maxNames {
			t.Errorf("%d names are followed, want %d", watches, maxNames)
		}
		if _, err := b.Pick(t.Context(), "another"); err != nil {
			t.Errorf("while all names have instances: %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		b, a := newFake(t)
		a.hangs = true
		for i := range maxNames {
			go b.Pick(t.Context(), fmt.Sprint(i))
		}
		synctest.Wait()
		if _, err := b.Pick(t.Context(), "web"); !strings.Contains(fmt.Sprint(err), "128 names") {
			t.Errorf("got %v beyond the limit", err)
		}
	})
}
