package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

const (
	// readers is the number of clients that wait for one change.
	readers = 1000
	// wakeRounds is the minimum number of changes that are measured, so that there is a median.
	wakeRounds = 9
	// handOvers is the minimum number of times that the lock passes to the other client. Each
	// handover is compared with one plain write.
	handOvers = 200
)

// spentBy returns the CPU time that the process pid has used, with nanosecond resolution.
func spentBy(tb testing.TB, pid int) time.Duration {
	tb.Helper()
	const ofProcess = 2 // CPUCLOCK_SCHED, see clock_getcpuclockid(3)
	var at unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|ofProcess), &at); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(at.Nano())
}

// line is a persistent HTTP connection.
type line struct {
	net.Conn
	in *bufio.Reader
}

func dialLine(tb testing.TB, address string) *line {
	tb.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { c.Close() })
	return &line{c, bufio.NewReaderSize(c, 1<<10)}
}

func (l *line) send(tb testing.TB, method, target, body string) {
	tb.Helper()
	_ = l.SetDeadline(time.Now().Add(askLimit))
	if _, err := fmt.Fprintf(l, "%s %s HTTP/1.1\r\nHost: bench\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", method, target, len(body), body); err != nil {
		tb.Fatal(err)
	}
}

func (l *line) receive(tb testing.TB) (header http.Header, body string) {
	tb.Helper()
	_ = l.SetDeadline(time.Now().Add(askLimit))
	response, err := http.ReadResponse(l.in, nil)
	if err != nil {
		tb.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode/100 != 2 {
		tb.Fatalf("%s %s %v", response.Status, text, err)
	}
	return response.Header, string(text)
}

func (l *line) ask(tb testing.TB, method, target, body string) (header http.Header, answer string) {
	tb.Helper()
	l.send(tb, method, target, body)
	return l.receive(tb)
}

// notifier is a server under test, Muster or etcd, that notifies waiting clients of a change.
type notifier struct {
	pid     int
	address string
	change  func(tb testing.TB, by *line, value string)
	// wait returns the request path of a query that blocks until the next change.
	wait func(tb testing.TB, by *line) string
}

// wake starts a blocking query on each connection in all, and then changes the watched value. It
// returns the server's CPU time from the change until all clients have their response.
func (n *notifier) wake(b *testing.B, writer *line, all []*line, value string) time.Duration {
	b.Helper()
	target := n.wait(b, writer)
	for _, l := range all {
		l.send(b, http.MethodGet, target, "")
	}
	n.rest(b)
	before := spentBy(b, n.pid)
	n.change(b, writer, value)
	for _, l := range all {
		if _, body := l.receive(b); !strings.Contains(body, value) {
			b.Fatalf("a reader is told %s instead of %s", body, value)
		}
	}
	return spentBy(b, n.pid) - before
}

// rest waits until the server uses almost no CPU time, which shows that all queries sent to it are
// blocked.
func (n *notifier) rest(b *testing.B) {
	b.Helper()
	const look, little = 200 * time.Millisecond, 10 * time.Millisecond
	last := spentBy(b, n.pid)
	eventually(b, settleLimit, "the server rests", func(context.Context) error {
		idling(look)
		now := spentBy(b, n.pid)
		spent := now - last
		last = now
		if spent > little {
			return fmt.Errorf("it took %v of %v", spent, look)
		}
		return nil
	})
}

// musterNotifies starts a Muster server, and returns a notifier whose clients all watch one
// service.
func musterNotifies(b *testing.B) *notifier {
	p := startServer(b, proctest.NewConfig(b, fmt.Sprintf("limits { http_max_conns_per_client = %d }", readers+10)))
	return &notifier{
		pid: p.Pid(), address: p.Address(),
		change: func(tb testing.TB, by *line, value string) {
			by.ask(tb, http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node":"n9","Address":"10.0.0.9","Service":{"Service":"web","Tags":[%q]}}`, value))
		},
		wait: func(tb testing.TB, by *line) string {
			header, _ := by.ask(tb, http.MethodGet, "/v1/health/service/web", "")
			return "/v1/health/service/web?wait=10m&index=" + header.Get("X-Consul-Index")
		},
	}
}

// etcdNotifies starts etcd, and returns a notifier that uses the etcd API that is closest to
// Muster's blocking queries. It returns nil if etcd is not installed.
func etcdNotifies(b *testing.B) *notifier {
	path, err := exec.LookPath("etcd")
	if err != nil {
		b.Log("etcd is not there to compare with: apt-get install etcd-server")
		return nil
	}
	ports := agenttest.Ports(b, 2)
	client, peer := fmt.Sprintf("http://127.0.0.1:%d", ports[0]), fmt.Sprintf("http://127.0.0.1:%d", ports[1])
	command := exec.Command(path, "--data-dir", b.TempDir(), "--enable-v2", "--log-level=error", "--initial-cluster=default="+peer,
		"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer)
	proctest.Start(b, command)
	eventually(b, readyLimit, "etcd answers", func(ctx context.Context) error {
		status, text, err := request(ctx, http.DefaultClient, http.MethodPut, client+"/v2/keys/web?value=0", "")
		if err == nil && status/100 != 2 {
			err = fmt.Errorf("%d %s", status, text)
		}
		return err
	})
	return &notifier{
		pid: command.Process.Pid, address: strings.TrimPrefix(client, "http://"),
		change: func(tb testing.TB, by *line, value string) {
			by.ask(tb, http.MethodPut, "/v2/keys/web", "value="+value)
		},
		wait: func(testing.TB, *line) string { return "/v2/keys/web?wait=true" },
	}
}

// BenchmarkWake makes 1,000 clients wait for one change, and reports the server's CPU time per
// notified client, for Muster and for etcd.
func BenchmarkWake(b *testing.B) {
	took := map[string][]time.Duration{}
	servers := map[string]*notifier{"cpu-ns/reader": musterNotifies(b), "etcd-cpu-ns/reader": etcdNotifies(b)}
	for b.Loop() {
		for unit, server := range servers {
			if server == nil {
				continue
			}
			writer := dialLine(b, server.address)
			server.change(b, writer, "first")
			all := make([]*line, readers)
			for i := range all {
				all[i] = dialLine(b, server.address)
			}
			for i := range wakeRounds {
				took[unit] = append(took[unit], server.wake(b, writer, all, fmt.Sprintf("value-%d", i)))
			}
			for _, l := range append(all, writer) {
				l.Close()
			}
		}
	}
	for unit, all := range took {
		slices.Sort(all)
		b.ReportMetric(float64(all[len(all)/2].Nanoseconds())/readers, unit)
	}
}

// BenchmarkHandOver passes a lock back and forth between two clients, each of which waits for the
// other to release it. It compares the time of a handover with that of a single write, which the
// server acknowledges once it is on disk.
func BenchmarkHandOver(b *testing.B) {
	p := startServer(b, proctest.NewConfig(b, ""))
	var clients [2]*line
	var sessions [2]string
	for i := range clients {
		clients[i] = dialLine(b, p.Address())
		eventually(b, settleLimit, "a session, for which the node must be known", func(context.Context) (err error) {
			sessions[i], _, err = p.Client.Session().Create(nil, nil)
			return err
		})
	}
	change := func(by int, target, value string) {
		if _, answer := clients[by].ask(b, http.MethodPut, target, value); answer != "true" {
			b.Fatalf("%s is answered with %s", target, answer)
		}
	}
	change(0, "/v1/kv/lock?acquire="+sessions[0], "")
	holder, written := 0, 0
	var passed, commits []float64
	for b.Loop() {
		for range handOvers {
			other := 1 - holder
			header, _ := clients[other].ask(b, http.MethodGet, "/v1/kv/lock", "")
			clients[other].send(b, http.MethodGet, "/v1/kv/lock?wait=1m&index="+header.Get("X-Consul-Index"), "")
			began := time.Now()
			change(holder, "/v1/kv/lock?release="+sessions[holder], "")
			clients[other].receive(b)
			change(other, "/v1/kv/lock?acquire="+sessions[other], "")
			passed = append(passed, float64(time.Since(began).Microseconds()))
			holder = other
			written++
			began = time.Now()
			change(0, "/v1/kv/data", fmt.Sprint(written))
			commits = append(commits, float64(time.Since(began).Microseconds()))
		}
	}
	slices.Sort(passed)
	slices.Sort(commits)
	b.ReportMetric(passed[len(passed)/2], "µs/hand-over")
	b.ReportMetric(commits[len(commits)/2], "µs/commit")
	b.ReportMetric(passed[len(passed)/2]/commits[len(commits)/2], "commits/hand-over")
}
