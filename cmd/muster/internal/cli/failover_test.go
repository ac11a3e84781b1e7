package cli

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailover(t *testing.T) {
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.URL
	}
	echo := serve(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodGet {
			body = []byte(`"value"`)
		}
		_, _ = w.Write(body)
	})
	crashing := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	const down = "http://127.0.0.1:0"
	for _, c := range []struct {
		first, method, path string
		want                bool
	}{
		{down, "GET", "/v1/operator/autopilot/state", true},
		{down, "GET", "/v1/agent/members", true},
		{down, "PUT", "/v1/kv/a", true},
		{down, "PUT", "/v1/agent/leave", false},
		{down, "GET", "/v1/status/leader", false},
		{crashing, "GET", "/v1/kv/a", true},
		{crashing, "PUT", "/v1/kv/a", false},
	} {
		env := map[string]string{"MUSTER_HTTP_ADDR": c.first, "MUSTER_HTTP_FALLBACK_ADDRS": c.first + "," + echo}
		connection := Connection{lookup: func(name string) string { return env[name] }}
		config, err := connection.Config()
		if err != nil {
			t.Fatal(err)
		}
		var body, got any
		if c.method == http.MethodPut {
			body = "value"
		}
		if err := connection.CallJSON(config, c.method, c.path, url.Values{}, body, &got); (got == "value") != c.want || (err == nil) != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

// blackHole is a transport on which connection attempts get no response, except for those to the
// host alive.
type blackHole struct{ alive string }

func (b blackHole) dial(_ context.Context, _, address string) (net.Conn, error) {
	if address == b.alive {
		conn, _ := net.Pipe()
		return conn, nil
	}
	time.Sleep(fallbackTimeout)
	return nil, os.ErrDeadlineExceeded
}

func (b blackHole) RoundTrip(r *http.Request) (*http.Response, error) {
	_, err := b.dial(r.Context(), "tcp", r.URL.Host)
	return new(http.Response), err
}

func TestDeadAgentsTimeOutTogether(t *testing.T) {
	for _, alive := range []string{"127.0.0.2:1", "127.0.0.4:1", ""} {
		synctest.Test(t, func(t *testing.T) {
			hole, began := blackHole{alive}, time.Now()
			f := &failover{bases: []string{"http://127.0.0.1:1", "http://127.0.0.2:1", "http://127.0.0.3:1", "http://127.0.0.4:1"}, dial: hole.dial}
			_, err := f.roundTrip(hole, httptest.NewRequest("GET", f.bases[0]+"/v1/health/overview", nil))
			if _, all := errors.AsType[*allUnreachable](err); all != (alive == "") || (err == nil) == all || time.Since(began) >= 2*time.Second {
				t.Errorf("%q is alive: got %v after %v", alive, err, time.Since(began))
			}
			var out strings.Builder
			if report(&out, err); strings.Contains(out.String(), allUnreachableAdvice) != (alive == "") {
				t.Errorf("%q is alive: got %s", alive, &out)
			}
			time.Sleep(fallbackTimeout) // the probes end
		})
	}
}

// slowAgents is a transport on which each host responds after its own delay. The status of a
// response is the name of the host.
type slowAgents map[string]time.Duration

func (s slowAgents) RoundTrip(r *http.Request) (*http.Response, error) {
	<-time.After(s[r.URL.Host])
	return &http.Response{Status: r.URL.Host}, r.Context().Err()
}

func TestLaterRequestsAvoidASlowAgent(t *testing.T) {
	for _, c := range []struct {
		name            string
		moveOn, latency time.Duration
		wantNext        string
	}{
		{"slow agent", 2 * time.Second, time.Minute, "second"},
		{"prompt agent", 2 * time.Second, time.Second, "first"},
		{"blocking query", 0, time.Minute, "first"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &failover{bases: []string{"http://first", "http://second", "http://third"}}
			send := func(ctx context.Context, want string) {
				request := httptest.NewRequestWithContext(ctx, "PUT", "http://first/v1/session/renew/id", nil)
				response, err := f.roundTrip(slowAgents{"first": c.latency}, request)
				if err != nil || response.Status != want {
					t.Errorf("%s: got %+v and %v, want a response from %s", c.name, response, err, want)
				}
			}
			var requests sync.WaitGroup
			requests.Go(func() { send(MoveOnAfter(t.Context(), c.moveOn), "first") })
			requests.Go(func() { send(MoveOnAfter(t.Context(), c.moveOn), "first") })
			time.Sleep(3 * time.Second) // the interval between renewals, in virtual time
			send(t.Context(), c.wantNext)
			requests.Wait()
		})
	}
}
