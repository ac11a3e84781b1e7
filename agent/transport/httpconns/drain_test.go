package httpconns

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// keptOpen is a listener that the server cannot close, so that the test decides when it closes.
type keptOpen struct{ *rig }

func (keptOpen) Close() error { return nil }

func TestDrainerFinishesAcceptedRequests(t *testing.T) {
	const limit, never = 3 * time.Second, -1
	for _, c := range []struct {
		name       string
		used       bool          // the connection has had a response
		age        time.Duration // time from the last response, or the connect, until the stop
		sends      time.Duration // time from the stop until the client sends its request
		takes      time.Duration // time that the handler takes
		answered   bool
		stopsAfter time.Duration // the longest time that the stop may take
	}{
		{name: "a late first request", sends: firstRequestGrace / 2, answered: true, stopsAfter: firstRequestGrace/2 + 2*drainPoll},
		{name: "a busy client", used: true, sends: nextRequestGrace / 2, answered: true, stopsAfter: nextRequestGrace},
		{name: "a slow request", sends: time.Millisecond, takes: 2 * time.Second, answered: true, stopsAfter: 2*time.Second + 2*drainPoll},
		{name: "a request that is too slow", sends: time.Millisecond, takes: time.Minute, stopsAfter: limit},
		{name: "a new silent connection", sends: never, stopsAfter: firstRequestGrace + 2*drainPoll},
		{name: "an old silent connection", age: firstRequestGrace, sends: never, stopsAfter: 2 * drainPoll},
		{name: "an idle connection", used: true, age: nextRequestGrace, sends: never},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := keptOpen{&rig{conns: make(chan net.Conn)}}
				server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(c.takes) })}
				var hooked atomic.Bool
				server.ConnState = func(net.Conn, http.ConnState) { hooked.Store(true) }
				d := NewDrainer(server)
				go server.Serve(l)
				near, far := net.Pipe()
				l.conns <- far
				request := func() *http.Response {
					_, _ = io.WriteString(near, "PUT / HTTP/1.1\r\nHost: agent\r\n\r\n")
					response, _ := http.ReadResponse(bufio.NewReader(near), nil)
					return response
				}
				if c.used && request().Close {
					t.Error("the connection is closed before the stop")
				}
				time.Sleep(c.age)
				synctest.Wait()
				if !hooked.Load() {
					t.Error("the server's own hook was not called")
				}
				responses := make(chan *http.Response, 1)
				if c.sends == never {
					responses <- nil
				} else {
					time.AfterFunc(c.sends, func() { responses <- request() })
				}
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				began := time.Now()
				close(l.conns)
				synctest.Wait()
				d.Begin()
				d.Finish(ctx)
				if took := time.Since(began); took > c.stopsAfter {
					t.Errorf("the stop took %v, want at most %v", took, c.stopsAfter)
				}
				if r := <-responses; (r != nil) != c.answered || r != nil && !r.Close {
					t.Errorf("got the response %+v", r)
				}
				time.Sleep(c.takes)
			})
		})
	}
}
