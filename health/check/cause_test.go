package check

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthserver "google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// expectDistinctCauses runs each check twice. Both runs of a check must fail with the same cause,
// and no two checks may have the same cause.
func expectDistinctCauses(t *testing.T, checks map[string]Definition) {
	t.Helper()
	var attempts atomic.Int64
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		from := &net.TCPAddr{Port: int(attempts.Add(1))}
		switch host, _, _ := net.SplitHostPort(address); host {
		case "refused.test":
			return nil, &net.OpError{Op: "dial", Source: from, Addr: from, Err: errno.Refused}
		case "no-route.test":
			return nil, &net.OpError{Op: "dial", Source: from, Addr: from, Err: errno.HostUnreachable}
		case "unknown.test":
			return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Server: from.String(), UnwrapErr: context.DeadlineExceeded}}
		case "silent.test":
			return nil, &net.OpError{Op: "dial", Source: from, Addr: from, Err: context.DeadlineExceeded}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	seen := map[cause]string{}
	for about, d := range checks {
		probe, err := (&Options{Network: dialFunc(dial)}).checker(&d, DefaultOutputMaxSize, nil)
		if err != nil {
			t.Fatal(err)
		}
		first, second := probe.check(t.Context()), probe.check(t.Context())
		if first.status == health.Passing || first.cause != second.cause {
			t.Errorf("%s: got %+v and then %+v, want two failures with one cause", about, first, second)
		}
		if other, ok := seen[first.cause]; ok {
			t.Errorf("%s and %s have the same cause %q", about, other, first.cause)
		}
		seen[first.cause] = about
	}
}

func TestCausesOfHTTPChecks(t *testing.T) {
	var requests atomic.Int64
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code, err := strconv.Atoi(r.URL.Path[1:])
		switch {
		case r.URL.Path == "/loop":
			http.Redirect(w, r, "/loop", http.StatusFound)
		case err != nil:
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(code)
			fmt.Fprint(w, "request ", requests.Add(1))
		}
	})
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer plain.Close()
	defer secure.Close()
	expectDistinctCauses(t, map[string]Definition{
		"refused":        {HTTP: "http://refused.test/"},
		"no route":       {HTTP: "http://no-route.test/"},
		"failed lookup":  {HTTP: "http://unknown.test/"},
		"timeout":        {HTTP: "http://silent.test/"},
		"404":            {HTTP: plain.URL + "/404"},
		"500":            {HTTP: plain.URL + "/500"},
		"closed":         {HTTP: plain.URL + "/abort"},
		"redirect loop":  {HTTP: plain.URL + "/loop"},
		"unknown CA":     {HTTP: secure.URL + "/200"},
		"wrong protocol": {HTTP: strings.Replace(plain.URL, "http:", "https:", 1)},
	})
}

func TestCausesOfGRPCChecks(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, statuses := grpc.NewServer(), healthserver.NewServer()
	grpc_health_v1.RegisterHealthServer(server, statuses)
	statuses.SetServingStatus("down", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	statuses.SetServingStatus("unsure", grpc_health_v1.HealthCheckResponse_UNKNOWN)
	go server.Serve(listener)
	defer server.Stop()
	address := listener.Addr().String()
	expectDistinctCauses(t, map[string]Definition{
		"refused":         {GRPC: "refused.test:1"},
		"no route":        {GRPC: "no-route.test:1"},
		"wrong protocol":  {GRPC: address, GRPCUseTLS: true},
		"unknown service": {GRPC: address + "/other"},
		"not serving":     {GRPC: address + "/down"},
		"unknown status":  {GRPC: address + "/unsure"},
	})
}

func TestCausesOfScriptChecks(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs a POSIX shell")
	}
	expectDistinctCauses(t, map[string]Definition{
		"exit code 2": {ScriptArgs: []string{"sh", "-c", "echo $$; exit 2"}},
		"exit code 3": {ScriptArgs: []string{"sh", "-c", "echo $$; exit 3"}},
		"missing":     {ScriptArgs: []string{"/no/such/program"}},
	})
}

func TestChangesOfCause(t *testing.T) {
	for _, c := range []struct {
		about   string
		initial health.Status
		// runs has one character for each run of the check, ten seconds apart. A digit is a passing
		// run, and a letter is a critical run with that cause.
		runs, announced string
	}{
		{"one cause", "", "aaa", "---"},
		{"a new cause", "", "aabb", "--!-"},
		{"a new status", "", "a1b1a", "-----"},
		{"passing results", "", "1212", "----"},
		{"the first result of a check that has moved", health.Critical, "aa", "!-"},
		{"alternating causes", "", "abababababababab", "-!!!----!-----!-"},
		{"a change beyond the limit follows", "", "ababaaaaaaaaaaaa", "-!!!----!-------"},
		{"a new status replaces a waiting change", "", "ababa1aaaaaaaaaa", "-!!!------------"},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := []byte(strings.Repeat("-", len(c.runs)))
			var run int
			p := (&Options{Status: c.initial, Observer: observer{causeChanged: func() { got[run] = '!' }}}).publisher()
			for run = range len(c.runs) {
				r := result{status: health.Critical, cause: cause(c.runs[run : run+1])}
				if c.runs[run] <= '9' {
					r.status = health.Passing
				}
				p.publish(r)
				time.Sleep(9900 * time.Millisecond) // keeps the runs off the limiter's boundaries
			}
			if string(got) != c.announced {
				t.Errorf("%s: %s announced %s, want %s", c.about, c.runs, got, c.announced)
			}
		})
	}
}
