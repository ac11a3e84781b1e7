package telemetry

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/incident/incidenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// packets starts a fake statsd server. It returns the server's address, and a function that returns
// the lines received so far.
func packets(t *testing.T, network, address string) (string, func() []string) {
	t.Helper()
	listener, err := net.ListenPacket(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	var mu sync.Mutex
	var lines []string
	go func() {
		packet := make([]byte, 1<<16)
		for {
			n, _, err := listener.ReadFrom(packet)
			if err != nil {
				return
			}
			mu.Lock()
			if n > maxPacket {
				lines = append(lines, "a packet was too long")
			}
			lines = append(lines, strings.Split(strings.TrimSuffix(string(packet[:n]), "\n"), "\n")...)
			mu.Unlock()
		}
	}()
	return listener.LocalAddr().String(), func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(lines)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("not within a minute: " + what)
		}
	}
}

// push runs r.Push in the background, until the test ends or the returned function is called.
func push(t *testing.T, r *Registry) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { _ = r.Push(ctx); close(done) }()
	end = func() { cancel(); <-done }
	t.Cleanup(end)
	return end
}

func TestStatsd(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	flat, flatLines := packets(t, "udp", "127.0.0.1:0")
	tagged, taggedLines := packets(t, "unixgram", filepath.Join(t.TempDir(), "dogstatsd"))
	r := newRegistry(t, func(c *Config) {
		c.DisableHostname = true
		c.Sinks = []Sink{{Network: "udp", Address: flat}, {Network: "unixgram", Address: tagged, Tagged: true, Tags: []string{"env:test"}}}
	})
	r.find(gauge, "g", label{"a b", "c:d|e,f\n"}).set(1.5)
	r.find(counter, "c").add(3)
	r.find(timer, "once").add(12.34567)
	for ms := range 1000 {
		r.find(timer, "often").add(float64(ms))
	}
	end := push(t, r)
	eventually(t, "lines came", func() bool { return len(flatLines()) > 0 && len(taggedLines()) > 0 })
	r.find(counter, "c").add(4) // the last values must be sent at shutdown
	end()
	eventually(t, "the last line came", func() bool { return slices.Contains(flatLines(), "consul.c:4|c") })

	for _, want := range []string{"consul.g.c_d_e,f_:1.5|g", "consul.c:3|c", "consul.once:12.34567|ms"} {
		if !slices.Contains(flatLines(), want) {
			t.Errorf("%s is not in %q", want, flatLines())
		}
	}
	for _, want := range []string{"consul.g:1.5|g|#env:test,a_b:c:d_e_f_", "consul.c:3|c|#env:test"} {
		if !slices.Contains(taggedLines(), want) {
			t.Errorf("%s is not in %q", want, taggedLines())
		}
	}
	var often []string
	for _, line := range flatLines() {
		if strings.HasPrefix(line, "consul.often:") {
			often = append(often, line)
		}
	}
	if len(often) != maxValues || !regexp.MustCompile(`^consul.often:(4[89]|5[0-2])\.?\d*\|ms\|@0.01$`).MatchString(often[0]) {
		t.Errorf("1000 values are %q", often)
	}
	if n := strings.Count(strings.Join(flatLines(), "\n"), "consul.raft.apply:"); n != 0 {
		t.Errorf("what did not change was sent %d times", n)
	}
}

// TestStatsdServerGoesAway checks that an outage and a recovery of the metrics server are each
// logged once, and that the outage blocks nothing.
func TestStatsdServerGoesAway(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var log safeBuffer
	r := newRegistry(t, func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		c.Sinks = []Sink{{Setting: "telemetry.statsite_address", Network: "tcp", Address: listener.Addr().String()}}
	})
	p := &pusher{Sink: r.config.Sinks[0], from: r, log: r.config.Logger, sent: map[*series]sent{}}
	t.Cleanup(p.disconnect)
	round := func() {
		r.find(counter, "c").add(1)
		p.logResult(p.push(t.Context(), p.pendingLines()))
	}
	round()
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if said := log.String(); said != "" {
		t.Errorf("the log has %s", said)
	}
	_ = listener.Close()
	_ = conn.Close()
	eventually(t, "the end was noticed", func() bool { round(); return log.String() != "" })
	for range 5 {
		p.until = time.Time{} // skip the delay before the next dial
		round()
	}
	if said := log.String(); strings.Count(said, "\n") != 1 || !strings.Contains(said, "key=telemetry.statsite_address") {
		t.Errorf("the log has %s", said)
	}
	again, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	p.Address, p.until = again.Addr().String(), time.Time{} // the old port may be in use by now
	for range recoveryPushes {
		round()
	}
	if said := log.String(); strings.Count(said, "\n") != 2 || !strings.Contains(said, "resumed sending metrics") {
		t.Errorf("the log has %s", said)
	}
	c := Config{Sinks: []Sink{{Setting: "telemetry.statsd_address", Network: "udp", Address: "127.0.0.1:http-or-what"}}}
	if err := c.Reach(); err == nil || !strings.Contains(err.Error(), "telemetry.statsd_address") {
		t.Errorf("got %v", err)
	}
}

func TestUnreachableServerIsReportedWhileItLasts(t *testing.T) {
	faults := new(incidenttest.Faults)
	p := &pusher{log: slog.New(faults), conn: new(net.UDPConn)}
	if p.logResult(net.ErrClosed); faults.Count() != 1 {
		t.Error("the failure is not reported")
	}
	for range recoveryPushes {
		p.logResult(nil)
	}
	if faults.Count() != 0 {
		t.Error("the failure is still reported after the server has returned")
	}
}

type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
