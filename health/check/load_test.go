package check

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthserver "google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/muster-sd/muster/health"
)

// TestManyChecks runs 2,000 checks every 10 s. One in a hundred hangs. Runs must be
// spread evenly, checks that hang must not delay others, and there must be no
// goroutines between runs.
func TestManyChecks(t *testing.T) {
	const checks, interval, span = 2000, 10 * time.Second, 100 * time.Second
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var mu sync.Mutex
		perSecond := make([]int, int(span/time.Second)+1)
		runs := make([]int, checks)
		var all []*poller
		before := bubbleGoroutines()
		for i := range checks {
			p := &poller{interval: interval, timeout: time.Hour, results: discard()}
			p.probe = probeFunc(func(ctx context.Context) (health.Status, string) {
				mu.Lock()
				perSecond[int(time.Since(began)/time.Second)]++
				runs[i]++
				mu.Unlock()
				if i%100 == 0 {
					<-ctx.Done()
				}
				return health.Passing, ""
			})
			p.start(false)
			all = append(all, p)
		}
		if extra := bubbleGoroutines() - before; extra > 0 {
			t.Errorf("%d goroutines wait for %d checks", extra, checks)
		}
		time.Sleep(span - time.Millisecond)
		synctest.Wait()
		if extra := bubbleGoroutines() - before; extra != checks/100 {
			t.Errorf("%d goroutines run, want one for each of the %d checks that hang", extra, checks/100)
		}
		for _, p := range all {
			p.stop()
		}
		for i, n := range runs {
			// Allow one run fewer than expected. If a check has started late, its last run can be
			// due shortly after the test ends.
			if want := int(span / interval); i%100 == 0 && n != 1 || i%100 != 0 && (n < want-1 || n > want) {
				t.Errorf("check %d ran %d times", i, n)
			}
		}
		mean := checks / int(interval/time.Second)
		for second, n := range perSecond[:int(span/time.Second)] {
			if n < mean/2 || n > mean*3/2 {
				t.Errorf("second %d had %d runs, the mean is %d", second, n, mean)
			}
		}
	})
}

// bubbleGoroutines counts the goroutines in synctest bubbles, which belong to the
// calling test. The total number also includes goroutines of the runtime and of
// earlier tests.
func bubbleGoroutines() int {
	stacks := make([]byte, 4<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	return bytes.Count(stacks, []byte("synctest bubble "))
}

// peers returns a healthy server for each kind of check.
func peers(t testing.TB) map[string]Definition {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "ok") }))
	t.Cleanup(web.Close)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, healthserver.NewServer())
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	echo, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { echo.Close() })
	go func() {
		for {
			_, from, err := echo.ReadFrom(make([]byte, 10))
			if err != nil {
				return
			}
			echo.WriteTo([]byte("here"), from)
		}
	}()
	return map[string]Definition{
		HTTP:   {HTTP: web.URL},
		TCP:    {TCP: web.Listener.Addr().String()},
		UDP:    {UDP: echo.LocalAddr().String()},
		GRPC:   {GRPC: listener.Addr().String()},
		H2Ping: {H2PING: serveH2(t)},
		Script: {ScriptArgs: []string{"true"}},
	}
}

// TestNothingLeaks performs hundreds of runs of each kind and checks for leaked resources.
func TestNothingLeaks(t *testing.T) {
	good := peers(t)
	good[HTTP+" that fails"] = Definition{HTTP: "http://127.0.0.1:1"}
	good[GRPC+" that fails"] = Definition{GRPC: "127.0.0.1:1"}
	warm := func(runs int) {
		for _, d := range good {
			var workers sync.WaitGroup
			for range 4 {
				c, err := newChecker(&d, nil, 4096) // a checker's runs must not overlap
				if err != nil {
					t.Fatal(err)
				}
				workers.Go(func() {
					for range runs / 4 {
						run(t, c, plenty)
					}
				})
			}
			workers.Wait()
		}
	}
	warm(20)
	settle(t, "warming up", func() string { return "" })
	goroutines, files, dead := runtime.NumGoroutine(), openFiles(t), zombies(t)
	warm(200)
	settle(t, "hundreds of runs", func() string {
		now, open, undead := runtime.NumGoroutine(), openFiles(t), zombies(t)
		if now > goroutines+5 || open > files+5 || undead > dead {
			return fmt.Sprintf("%d goroutines of %d before, %d files of %d, %d zombies of %d", now, goroutines, open, files, undead, dead)
		}
		return ""
	})
}

// settle waits until the function wrong returns "", and fails the test if that takes too long. It
// has to wait because a test server notices a closed connection slightly later than the check.
func settle(t *testing.T, about string, wrong func() string) {
	t.Helper()
	deadline := time.Now().Add(plenty)
	for {
		runtime.GC()
		text := wrong()
		if text == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s left behind %s", about, text)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestRan(t *testing.T) {
	t.Parallel()
	var ran atomic.Int64
	peer := listen(t, func(net.Conn) {})
	d := Definition{TCP: peer.address, Interval: time.Second}
	p, err := startCheck(d, Options{
		Observer: observer{ran: func(status health.Status, took time.Duration) {
			if status != health.Passing || took <= 0 {
				t.Errorf("a run gave %s after %s", status, took)
			}
			ran.Add(1)
		}},
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	for deadline := time.Now().Add(plenty); ran.Load() < 2; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("nothing ran")
		}
	}
}

func init() { // silence gRPC's own log, which would flood the test's output
	os.Setenv("GRPC_GO_LOG_SEVERITY_LEVEL", "none")
}
