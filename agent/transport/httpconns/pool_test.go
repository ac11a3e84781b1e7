package httpconns

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/limit/fair"
)

const (
	slots  = 16
	report = "PUT /v1/agent/check/pass/web"
)

// rig is a test fixture with an HTTP server that a Pool manages. It also acts as that server's
// in-memory listener.
type rig struct {
	t                *testing.T
	conns            chan net.Conn
	charged, waiting atomic.Int64
}

func (r *rig) Accept() (net.Conn, error) {
	if c, ok := <-r.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (r *rig) Close() error   { close(r.conns); return nil }
func (r *rig) Addr() net.Addr { return &net.TCPAddr{} }

func (r *rig) ServeHTTP(_ http.ResponseWriter, request *http.Request) {
	if request.URL.Query().Has("index") {
		r.waiting.Add(1)
		defer r.waiting.Add(-1)
		<-request.Context().Done()
	}
}

// classify stands in for the API's route table.
func classify(r *http.Request) (fair.Kind, string) {
	kind, query := fair.Short, r.URL.Query()
	switch {
	case r.Method == http.MethodPut || r.URL.Path == "/v1/agent/ready":
		kind = fair.Vital
	case r.URL.Path == "/v1/kv/lock":
		kind = fair.LockWatch
	case query.Has("index") || r.URL.Path == "/v1/watch":
		kind = fair.Waiting
	}
	return kind, query.Get("token")
}

type proxied struct{ net.Conn }

func (proxied) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

// withEachLimit runs a test once for each limit on the number of connections: the limit per
// address, the limit of open files, and the memory limit.
func withEachLimit(t *testing.T, test func(*testing.T, *rig)) {
	for name, c := range map[string]struct{ perClient, files, memory int }{
		"address": {slots, 0, 999}, "files": {0, 2 * slots, 999}, "memory": {0, 0, slots},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &rig{t: t, conns: make(chan net.Conn)}
				pool := New(Config{FileLimit: uint64(c.files), Files: listen.NewFileBudget(0), Memory: charging(func(netip.Addr) (func(), error) {
					if r.charged.Load() == int64(c.memory) {
						return nil, errors.New("no memory")
					}
					r.charged.Add(1)
					return func() { r.charged.Add(-1) }, nil
				})})
				pool.SetLimit(c.perClient)
				server := &http.Server{Handler: r}
				pool.Manage(server, classify, func(_ context.Context, token string) bool { return !strings.HasPrefix(token, "invented") })
				go server.Serve(pool.Listen(r))
				test(t, r)
				if server.Close(); r.charged.Load() != 0 {
					t.Errorf("%d connections are still charged", r.charged.Load())
				}
				time.Sleep(halfCloseGrace) // for the newest requests to end
			})
		})
	}
}

// open opens a connection and sends request, unless it is empty. The returned channel receives the
// response's status, and is closed when the connection closes.
func (r *rig) open(request string) <-chan int {
	client, server := net.Pipe()
	r.conns <- proxied{server}
	if request != "" {
		fmt.Fprintf(client, "%s HTTP/1.1\r\nHost: agent\r\n\r\n", request)
	}
	status := make(chan int, 1)
	go func() {
		defer close(status)
		if response, err := http.ReadResponse(bufio.NewReader(client), nil); err == nil {
			status <- response.StatusCode
			io.Copy(io.Discard, client)
		}
	}()
	synctest.Wait()
	return status
}

func (r *rig) expect(request string, want int) {
	r.t.Helper()
	if got := <-r.open(request); got != want {
		r.t.Errorf("%s: status %d, want %d", request, got, want)
	}
}

func TestIdleConnectionsGiveWay(t *testing.T) {
	withEachLimit(t, func(t *testing.T, r *rig) {
		oldest := r.open("GET /v1/kv/a")
		for range slots - 1 {
			r.expect("GET /v1/kv/a", 200)
		}
		r.expect("GET /v1/kv/a", 429)
		r.expect(report, 200)
		time.Sleep(minIdle)
		r.expect("GET /v1/kv/a", 200)
		for range oldest { // until it is closed
		}
	})
}

func TestWaitingQueriesGiveWay(t *testing.T) {
	withEachLimit(t, func(t *testing.T, r *rig) {
		for range slots {
			r.open("GET /v1/kv/a?index=1&token=batch")
		}
		time.Sleep(time.Minute)
		r.expect("GET /v1/kv/a?index=1&token=batch", 429)
		r.expect("GET /v1/kv/a?token=invented", 429)
		for _, request := range []string{report, "PUT /v1/session/renew/1", "PUT /v1/agent/service/deregister/web", "GET /v1/agent/ready"} {
			r.expect(request, 200)
		}
		if n := r.waiting.Load(); n != slots {
			t.Errorf("%d queries still wait, want all %d", n, slots)
		}
		for i := range slots / 2 {
			if len(r.open("GET /v1/kv/b?index=1&token=web")) > 0 {
				t.Errorf("query %d of another token was refused", i)
			}
		}
		r.expect("GET /v1/kv/b?index=1&token=web", 429)
		r.expect("GET /v1/kv/a?token=batch", 200)
		if n := r.waiting.Load(); n != slots-1 {
			t.Errorf("%d queries wait, want %d", n, slots-1)
		}
	})
}

func TestSilentConnectionsAreBounded(t *testing.T) {
	withEachLimit(t, func(t *testing.T, r *rig) {
		var all []<-chan int
		for range 2 * maxReserve {
			all = append(all, r.open(""))
		}
		began := time.Now()
		if r.expect(report, 200); time.Since(began) > 2*reserveGrace {
			t.Errorf("the report took %v", time.Since(began))
		}
		open := 0
		for _, closed := range all {
			select {
			case <-closed:
			default:
				open++
			}
		}
		if open > slots+maxReserve {
			t.Errorf("%d connections are open", open)
		}
	})
}

func TestInventedTokensHaveOneShare(t *testing.T) {
	withEachLimit(t, func(t *testing.T, r *rig) {
		for n := range 2*slots + 1 {
			if n == slots+1 { // after a refusal, new connections replace the first ones
				time.Sleep(minIdle)
			}
			r.open(fmt.Sprint("GET /v1/kv/a?token=invented", n))
		}
		r.expect("GET /v1/kv/a?token=web", 200)
	})
}

func TestHeldReportsDisplaceWatches(t *testing.T) {
	withEachLimit(t, func(t *testing.T, r *rig) {
		for range slots - 1 {
			r.open("GET /v1/kv/a?index=1")
		}
		newest := r.open("GET /v1/kv/a?index=1")
		for range maxReserve/2 + 1 {
			r.open(report + "?index=1") // the handler holds it, as during an election
		}
		if len(newest) == 0 {
			t.Error("the newest watch still waits")
		}
	})
}

// TestLeakEndsNoLock checks that blocking queries on locks are the last to be displaced. In
// queries, each letter is a blocking query of one token, in order of arrival: L watches a lock, and
// w something else. In want, a dash marks a query that was ended.
func TestLeakEndsNoLock(t *testing.T) {
	for _, c := range []struct {
		queries string
		leaked  int // number of connections that another token leaks
		want    string
	}{
		{"LwwwwwwwwwwwwwwL", 3, "Lwwwwwwwwwww---L"},
		{"LwwwwwwwwwwwwwwL", 99, "Lwwwwww--------L"},
		{"wLLLLLLLLLLLLLLw", 3, "-LLLLLLLLLLLLL--"},
		{"wwwwwwwwwwwwwwwwwLL", 0, "wwwwwwwwwwwwww---LL"},
		{"LLLLLLLLLLLLLLLLLw", 0, "LLLLLLLLLLLLLLLL--"},
	} {
		withEachLimit(t, func(t *testing.T, r *rig) {
			var all []<-chan int
			for _, letter := range c.queries {
				all = append(all, r.open("GET /v1/kv/"+map[rune]string{'L': "lock", 'w': "a"}[letter]+"?index=1&token=holder"))
			}
			for range c.leaked {
				r.open("GET /v1/kv/a?index=1&token=leak")
			}
			got := []byte(c.queries)
			for i, status := range all {
				if len(status) > 0 {
					got[i] = '-'
				}
			}
			if string(got) != c.want {
				t.Errorf("%s and %d leaked: got %s, want %s", c.queries, c.leaked, got, c.want)
			}
		})
	}
}

// With HTTP/2, a connection counts as watching a lock even while other requests share it.
func TestLockWatchProtectsItsConnection(t *testing.T) {
	pool := New(Config{Files: listen.NewFileBudget(0), Memory: free})
	h, c := &handler{Pool: pool}, &conn{pool: pool}
	c.caller = c.callerOf(fair.Short, "")
	pool.tryEnter(c)
	_, done := pool.interruptible(c, fair.LockWatch, new(http.Request))
	for want := range 2 {
		if err := h.admit(t.Context(), c, fair.Short, ""); err != nil || pool.ordinary.Count(fair.Caller{}) != want {
			t.Errorf("%d connections give way first, want %d; error: %v", pool.ordinary.Count(fair.Caller{}), want, err)
		}
		done()
	}
	if pool.place(c, nil); pool.ordinary.Count(fair.Caller{}) > 0 {
		t.Error("a connection without a slot can be displaced")
	}
}

// withOtherPort runs a test in which the pool shares a budget of 48 descriptors with another port,
// and has a reserve of four connections. The function connect opens connections to that other
// port from a second address, and returns how many of all such connections are open.
func withOtherPort(t *testing.T, test func(r *rig, connect func(count int) int)) {
	synctest.Test(t, func(t *testing.T) {
		r, files := &rig{t: t, conns: make(chan net.Conn)}, listen.NewFileBudget(64)
		pool := New(Config{FileLimit: 64, Files: files, Memory: charging(func(netip.Addr) (func(), error) {
			r.charged.Add(1)
			return func() { r.charged.Add(-1) }, nil
		})})
		server := &http.Server{Handler: r}
		pool.Manage(server, classify, nil)
		go server.Serve(pool.Listen(r))
		var open atomic.Int64
		test(r, func(count int) int {
			etcd, client := listen.Port{Name: "etcd"}, netip.MustParseAddr("192.0.2.2")
			for range count {
				if files.MakeRoom(etcd, client) == nil {
					open.Add(1)
					files.Add(etcd, client, func(error) { open.Add(-1) })
				}
				synctest.Wait()
			}
			return int(open.Load())
		})
		if server.Close(); r.charged.Load() != 0 {
			t.Errorf("%d connections are still charged", r.charged.Load())
		}
		time.Sleep(halfCloseGrace) // for the newest requests to end
	})
}

func TestLeakAtAnotherPortGivesWay(t *testing.T) {
	withOtherPort(t, func(r *rig, connect func(int) int) {
		connect(99)
		for range 24 {
			r.open("GET /v1/kv/a?index=1")
		}
		r.expect("GET /v1/kv/a?index=1", 429)
		r.expect(report, 200)
		if waiting, leaked := r.waiting.Load(), connect(99); waiting != 24 || leaked != 24 {
			t.Errorf("%d queries wait beside %d leaked connections, want 24 of each", waiting, leaked)
		}
	})
}

func TestAnotherPortEndsLockWatchesLast(t *testing.T) {
	withOtherPort(t, func(r *rig, connect func(int) int) {
		idle := r.open("GET /v1/kv/a")
		<-idle
		for range 29 {
			r.open("GET /v1/kv/a?index=1")
		}
		watch, lock := r.open("GET /v1/kv/a?index=1"), r.open("GET /v1/kv/lock?index=1")
		time.Sleep(minIdle)
		if open := connect(17); open != 17 || r.waiting.Load() != 31 {
			t.Fatalf("the other port has %d connections, and %d queries wait; want 17 and 31", open, r.waiting.Load())
		}
		<-idle // until it is closed
		if connect(1); len(watch) == 0 || len(lock) > 0 {
			t.Errorf("%d watches and %d locks have ended, want only the watch", len(watch), len(lock))
		}
		if open := connect(99); open != 24 || r.waiting.Load() != 24 {
			t.Errorf("the other port has %d connections, and %d queries wait; want 24 of each", open, r.waiting.Load())
		}
	})
}

func TestEvictedConnectionsDoNotOverfillTheReserve(t *testing.T) {
	withOtherPort(t, func(r *rig, connect func(int) int) {
		var silent []<-chan int
		for range 32 {
			silent = append(silent, r.open(""))
		}
		connect(99)
		open := 0
		for _, closed := range silent {
			select {
			case <-closed:
			default:
				open++
			}
		}
		if open != 24+4 {
			t.Errorf("%d connections are open, want 24 with a slot and 4 in the reserve", open)
		}
	})
}

// The budget reports an eviction on another goroutine, so the connection may have closed by then.
func TestLateEvictionClosesNoOtherConnection(t *testing.T) {
	pool := New(Config{Files: listen.NewFileBudget(0), Memory: free})
	evicted, other := &conn{pool: pool}, &conn{pool: pool}
	for _, c := range []*conn{evicted, other} {
		c.caller = c.callerOf(fair.Short, "")
		pool.tryEnter(c)
	}
	pool.forget(evicted)
	if pool.giveWay(evicted, errors.New("evicted")); other.release == nil {
		t.Error("another connection has lost its slot")
	}
}

func TestAcceptWaitsUntilEvictedConnectionsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, files, closing := &rig{t: t, conns: make(chan net.Conn, 1)}, listen.NewFileBudget(4), make(chan struct{})
		for range 3 {
			files.Add(listen.Port{Name: "etcd"}, netip.MustParseAddr("192.0.2.2"), func(error) { <-closing })
		}
		pool := New(Config{Files: files, Memory: free})
		r.conns <- proxied{}
		var accepted atomic.Bool
		go func() {
			_, err := pool.Listen(r).Accept()
			accepted.Store(err == nil)
		}()
		if synctest.Wait(); accepted.Load() {
			t.Error("Accept has returned while an evicted connection is still open")
		}
		close(closing)
		if synctest.Wait(); !accepted.Load() {
			t.Error("Accept has not returned")
		}
	})
}

// charging is a memory quota that calls the function for each connection.
type charging func(netip.Addr) (func(), error)

func (c charging) TakeConnection(_ string, client netip.Addr) (func(), error) { return c(client) }

// free is a memory quota without a limit.
var free = charging(func(netip.Addr) (func(), error) { return func() {}, nil })
