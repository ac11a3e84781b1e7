package recursor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// await returns once the condition holds.
func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(long); !condition(); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// hangingClient returns a Client for a synctest bubble, whose servers never respond, and the number
// of open queries at each server.
func hangingClient(t *testing.T, hosts ...string) (*Client, map[string]*atomic.Int32) {
	config, open := Config{Timeout: 2 * time.Second, Logger: slog.New(slog.DiscardHandler)}, map[string]*atomic.Int32{}
	for _, host := range hosts {
		config.Hosts, open[host] = append(config.Hosts, host+":53"), new(atomic.Int32)
	}
	r := New(config)
	t.Cleanup(r.Close)
	r.lookup = func(ctx context.Context, _, host string) ([]netip.Addr, error) {
		open[host].Add(1)
		defer open[host].Add(-1)
		<-ctx.Done()
		return nil, errTimeout
	}
	return r, open
}

func TestFailingServerKeepsItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, open := hangingClient(t, "company", "public")
		r.servers[0].failed(time.Now(), errTimeout)
		r.tryJoin(flightKey{question: about("wiki.corp.example.")})
		time.Sleep(headStart - time.Millisecond)
		synctest.Wait()
		if first, second := open["company"].Load(), open["public"].Load(); first != 1 || second != 0 {
			t.Errorf("during the head start, the servers have %d and %d queries", first, second)
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if open["public"].Load() != 1 {
			t.Error("the second server is not asked after the head start")
		}
	})
}

func TestLateResponseRestoresASlowServer(t *testing.T) {
	release := make(chan struct{})
	first := serve(t, func(w dns.ResponseWriter, m *dns.Msg) {
		<-release
		reply(dns.RcodeSuccess, address)(w, m)
	})
	r, _ := client(t, long, first, serve(t, reply(dns.RcodeSuccess, other)))
	r.servers[0].failed(time.Now(), errTimeout)
	got := said(r.Ask(t.Context(), about("www.example.com."), false))
	close(release)
	if got != "NOERROR 60 192.0.2.2" {
		t.Errorf("got %s, want the second server's answer", got)
	}
	await(t, "the first server counts as healthy", r.servers[0].isHealthy)
}

func TestOneSlowNameDoesNotShortenTheTimeout(t *testing.T) {
	first := serve(t, func(w dns.ResponseWriter, m *dns.Msg) {
		if m.Question[0].Name != "www.example.com." {
			reply(dns.RcodeNameError)(w, m)
		}
	})
	r, _ := client(t, 300*time.Millisecond, first, serve(t, reply(dns.RcodeSuccess, other)))
	_, _ = r.Ask(t.Context(), about("www.example.com."), false)
	await(t, "the first server counts as healthy", r.servers[0].isHealthy)
}

func TestUnreachableZoneLeavesSlotsAndSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, open := hangingClient(t, "first", "second")
		for i := range 2000 {
			name := fmt.Sprintf("%d.in-addr.arpa.", i)
			go r.Ask(t.Context(), about(name), false)
			synctest.Wait()
			r.mu.Lock()
			f := r.flights[flightKey{question: about(name)}]
			r.mu.Unlock()
			if f == nil {
				t.Fatalf("query %d was not sent", i)
			}
			if n := open["first"].Load(); n > maxFlights+maxLate+1 { // a loop probe is also open
				t.Fatalf("%d queries are open at one server", n)
			}
			time.Sleep(abandonAfter / (maxFlights - 1))
		}
	})
}

func TestDeadServerIsPassedOverUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, open := hangingClient(t, "dead", "second")
		for i := range 2 * maxFlights {
			go r.Ask(t.Context(), about(fmt.Sprintf("%d.example.com.", i)), false)
			time.Sleep(abandonAfter / (maxFlights - 1))
		}
		if open["second"].Load() == 0 {
			t.Error("the second server gets no query")
		}
	})
}

func TestSlowServerKeepsItsFlights(t *testing.T) {
	u := serve(t, reply(dns.RcodeSuccess, address))
	r, _ := client(t, long, u)
	if _, err := r.Ask(t.Context(), about("www.example.com."), false); err != nil || r.answerTime.Load() == 0 {
		t.Errorf("the time of an answer is not recorded; error: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		r, _ := slowClient(t, time.Minute)
		r.answerTime.Store(int64(abandonAfter))
		fillSlots(r)
		for _, want := range []bool{false, true} {
			time.Sleep(abandonAfter)
			if got := r.abandonOldest(); got != want {
				t.Errorf("a flight is abandoned: %t, want %t", got, want)
			}
		}
	})
}

func TestHeadStartsDoNotUseUpTheSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, open := hangingClient(t, "dead", "second")
		r.servers[0].failed(time.Now(), errTimeout)
		fillSlots(r)
		time.Sleep(time.Millisecond)
		if n := open["second"].Load(); n < maxFlights/2 {
			t.Errorf("only %d queries of a burst have reached the second server", n)
		}
	})
}

// loopingClient returns a Client whose only server answers corp.example, and sends other queries
// back to the Client. If such a query fails, the server responds with rcode.
func loopingClient(t *testing.T, rcode int) (*Client, *upstream) {
	u := serve(t, silent)
	r, _ := client(t, time.Second, u)
	u.answer(func(w dns.ResponseWriter, m *dns.Msg) {
		if name := m.Question[0].Name; strings.HasSuffix(name, "corp.example.") {
			reply(dns.RcodeSuccess, name+" 60 IN A 192.0.2.7")(w, m)
		} else if _, err := r.Ask(t.Context(), about(name), false); err != nil {
			reply(rcode)(w, m)
		}
	})
	return r, u
}

func TestLoopingServerStillAnswersItsZones(t *testing.T) {
	r, u := loopingClient(t, dns.RcodeServerFailure)
	s := r.servers[0]
	if _, err := r.Ask(t.Context(), about("www.example.com."), false); err == nil {
		t.Fatal("a query that circles has an answer")
	}
	await(t, "the loop is found", func() bool { _, loops := s.state(); return loops })
	if got := said(r.Ask(t.Context(), about("db.corp.example."), false)); got != "NOERROR 60 192.0.2.7" {
		t.Errorf("for the server's own zone: got %s", got)
	}
	if !r.order()[0].failing {
		t.Error("the next server would wait for the whole timeout")
	}

	u.answer(reply(dns.RcodeNameError))
	s.mu.Lock()
	s.probed = time.Time{}
	s.mu.Unlock()
	_, _ = r.Ask(t.Context(), about("other.example.com."), false)
	await(t, "the end of the loop is noticed", s.isHealthy)
}

func TestHarmlessLoopsChangeNothing(t *testing.T) {
	r, _ := loopingClient(t, dns.RcodeServerFailure)
	if err := r.test(t.Context(), r.servers[0]); !errors.Is(err, errLoop) || !r.anyHealthy() {
		t.Errorf("the diagnosis returned %v; the server is healthy: %t", err, r.anyHealthy())
	}

	// This server also asks another resolver, and so has an answer for the probe.
	r, _ = loopingClient(t, dns.RcodeNameError)
	r.servers[0].setLoops(true)
	r.probe(r.servers[0])
	await(t, "the server counts as healthy", r.anyHealthy)
}
