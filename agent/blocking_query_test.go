//go:build unix

package agent_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	// patience is the timeout for every wait in these tests. Most waits take milliseconds.
	patience = time.Minute
	// maxWaiterBytes is the most heap and stack memory that one blocking query may use, including
	// its connection, its buffers and the test's end of the connection. Measurements show about 20
	// KiB, most of it in Go's HTTP server.
	maxWaiterBytes = 32 << 10
	// maxIdleBytes is the most heap and stack memory that a connection without a request may use.
	maxIdleBytes = 24 << 10
)

// client is one keep-alive connection without goroutines or buffers of its own, so that thousands
// of clients hardly distort a measurement of the agent's memory.
type client struct{ net.Conn }

func connect(t testing.TB, a *agenttest.Agent) client {
	t.Helper()
	c, err := net.Dial("tcp", a.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return client{c}
}

// send writes a request without waiting for the response.
func (c client) send(t testing.TB, method, target, body string) {
	t.Helper()
	if _, err := fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: muster\r\nContent-Length: %d\r\n\r\n%s", method, target, len(body), body); err != nil {
		t.Fatal(err)
	}
}

// receive reads a response, which must have status 200, and returns its index and body.
func (c client) receive(t testing.TB) (index, body string) {
	t.Helper()
	_ = c.SetDeadline(time.Now().Add(patience))
	response, err := http.ReadResponse(bufio.NewReaderSize(c, 512), nil)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("got %d %s %v", response.StatusCode, content, err)
	}
	return response.Header.Get("X-Consul-Index"), string(content)
}

func (c client) do(t testing.TB, method, target, body string) (index, answer string) {
	t.Helper()
	c.send(t, method, target, body)
	return c.receive(t)
}

// change registers a service with a new port, which wakes its blocking queries.
func (c client) change(t testing.TB, service string, port int) {
	t.Helper()
	c.do(t, http.MethodPut, "/v1/catalog/register", fmt.Sprintf(
		`{"Node":"node-of-%s","Address":"10.0.0.1","Service":{"Service":%q,"Port":%d},"Check":{"CheckID":"c","ServiceID":%q,"Status":"passing"}}`,
		service, service, port, service))
}

// until polls a condition until it is true, and fails the test after a timeout.
func until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	again := time.NewTicker(time.Millisecond)
	defer again.Stop()
	for !holds() {
		select {
		case <-again.C:
		case <-limit.C:
			t.Fatalf("waited %v for this: %s", patience, what)
		}
	}
}

// memory returns the bytes that the process uses for its heap and its stacks.
func memory() int {
	var m runtime.MemStats
	runtime.GC() // the first GC may not free the contents of sync.Pools
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc + m.StackInuse)
}

// waiters is a set of clients that each run a blocking query for one service.
type waiters struct {
	a       *agenttest.Agent
	clients []client
}

// wait starts a blocking query on every client. Client i watches service(i).
func (w *waiters) wait(t testing.TB, writer client, service func(int) string) {
	t.Helper()
	index := map[string]string{}
	for i, c := range w.clients {
		name := service(i)
		if index[name] == "" {
			index[name], _ = writer.do(t, http.MethodGet, "/v1/health/service/"+name, "")
		}
		c.send(t, http.MethodGet, "/v1/health/service/"+name+"?wait=10m&index="+index[name], "")
	}
	until(t, "all wait", func() bool { return w.a.Waiting() == len(w.clients) })
}

// answered reads the response of every client, and checks that it contains port.
func (w *waiters) answered(t testing.TB, port int) {
	t.Helper()
	for _, c := range w.clients {
		if _, body := c.receive(t); !strings.Contains(body, fmt.Sprintf(`"Port": %d,`, port)) {
			t.Fatalf("the answer %s does not have port %d", body, port)
		}
	}
}

// startFor starts an agent for a test with the given number of connections. It skips the test if
// the limit on open files is too low.
func startFor(t testing.TB, connections int) *agenttest.Agent {
	t.Helper()
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil || files.Cur < uint64(2*connections+200) {
		t.Skipf("%d connections with both ends in this process need more open files than the %d that it may have (%v)", connections, files.Cur, err)
	}
	return agenttest.Start(t, agenttest.HCL(fmt.Sprintf(`log_level = "WARN", limits { http_max_conns_per_client = %d }`, connections+20)))
}

// TestManyWait opens many blocking queries and idle connections. It checks their memory cost, which
// queries a change wakes, and what remains after they are closed.
func TestManyWait(t *testing.T) {
	testenv.Long(t)
	count, idle, services, slack := 1500, 300, 50, 1
	if testing.Short() || agenttest.RaceDetector {
		count, idle, services, slack = 300, 60, 10, 3 // with few clients, the agent's other memory distorts the result more
	}
	a := startFor(t, count+idle)
	writer := connect(t, a)
	name := func(i int) string { return fmt.Sprintf("service-%d", i%services) }
	for i := range services {
		writer.change(t, name(i), 1)
	}
	writer.change(t, "busy", 1)
	goroutines := runtime.NumGoroutine()

	before := memory()
	for range idle {
		connect(t, a).do(t, http.MethodGet, "/v1/status/leader", "")
	}
	perIdle := (memory() - before) / idle
	w := &waiters{a: a}
	for range count {
		w.clients = append(w.clients, connect(t, a))
	}
	before = memory()
	w.wait(t, writer, name)
	perWaiter := (memory() - before) / count
	t.Logf("%d B for an idle connection, and %d B for a waiting reader beside the bare connection", perIdle, perWaiter)
	if perIdle > slack*maxIdleBytes || perWaiter > slack*maxWaiterBytes {
		t.Errorf("limits are %d B and %d B", slack*maxIdleBytes, slack*maxWaiterBytes)
	}

	woken := a.Woken()
	for port := range 20 {
		writer.change(t, "busy", 100+port)
	}
	writer.do(t, http.MethodPut, "/v1/kv/a", "b")
	if got := a.Woken() - woken; got != 0 || a.Waiting() != count {
		t.Errorf("changes of another service woke %d readers, and %d of %d wait", got, a.Waiting(), count)
	}

	encoded := a.Encoded()
	for i := range services {
		writer.change(t, name(i), 2)
	}
	w.answered(t, 2)
	if got := a.Woken() - woken; got < uint64(count) {
		t.Errorf("%d readers were woken, of %d", got, count)
	}
	if got := a.Encoded() - encoded; got > uint64(2*services) {
		t.Errorf("a change of each of %d services was encoded %d times", services, got)
	}

	w.wait(t, writer, func(int) string { return "busy" })
	woken, encoded = a.Woken(), a.Encoded()
	writer.change(t, "busy", 3)
	w.answered(t, 3)
	if got := a.Woken() - woken; got != uint64(count) {
		t.Errorf("one change woke %d readers, of %d", got, count)
	}
	if got := a.Encoded() - encoded; got != 1 {
		t.Errorf("one change was encoded %d times", got)
	}

	w.wait(t, writer, name)
	for _, c := range w.clients {
		_ = c.Close()
	}
	until(t, "those who are gone do not wait", func() bool { return a.Waiting() == 0 })
	until(t, "their goroutines have ended", func() bool { return runtime.NumGoroutine() <= goroutines+idle })
}
