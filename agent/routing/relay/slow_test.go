package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/tcpreset"
)

func TestSlowServer(t *testing.T) {
	const far, never = 1200 * time.Millisecond, time.Hour
	a, b := Server{ID: "a"}, Server{ID: "b"}
	for name, c := range map[string]struct {
		// probes holds the durations of a's probes, which repeat. Zero stands for a quick failure.
		probes []time.Duration
		other  time.Duration // the duration of b's probes
		// rate is the number of relayed bytes per second, during the first 20 seconds.
		rate   int64
		cutOff bool
		// closedAt is when the connections must be closed. Zero means that they must stay open.
		closedAt time.Duration
	}{
		"far":                     {probes: []time.Duration{far}},
		"short failures":          {probes: []time.Duration{0, 0, 1, never, 1}},
		"no leader":               {probes: []time.Duration{0}, closedAt: 1500 * time.Millisecond},
		"no leader, other is far": {probes: []time.Duration{0}, other: far, closedAt: 1500*time.Millisecond + far},
		"dead":                    {probes: []time.Duration{never}, rate: 100, closedAt: 5 * time.Second},
		"busy, and then dead":     {probes: []time.Duration{never}, rate: busyBytes, closedAt: 25 * time.Second},
		"busy and cut off":        {probes: []time.Duration{never}, rate: busyBytes, cutOff: true, closedAt: 5 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			probes := 0
			r := Relay{
				Servers: fakeServers{
					list: []Server{a, b},
					healthy: func(ctx context.Context, id string) bool {
						if id == b.ID {
							return backoff.Sleep(ctx, c.other)
						}
						takes := c.probes[probes%len(c.probes)]
						probes++
						return takes > 0 && backoff.Sleep(ctx, takes)
					},
					cutOff: func(context.Context, string) bool { return c.cutOff },
				},
				upstreams: map[Server]*upstream{},
			}
			began, u := time.Now(), r.acquire(t.Context(), a)
			r.tasks.Go(func() {
				for i := 0; i < 20 && backoff.Sleep(u.ctx, time.Second); i++ {
					u.bytes.Add(c.rate)
				}
			})
			var closedAt time.Duration
			if !backoff.Sleep(u.ctx, time.Minute) {
				closedAt = time.Since(began)
			}
			if closedAt != c.closedAt {
				t.Errorf("%s: closed after %v, want %v", name, closedAt, c.closedAt)
			}
			r.release(a, u)
			r.tasks.Wait()
		})
	}
}

// relayed is a connection through a relay.
type relayed struct {
	client   *net.TCPConn
	server   net.Conn
	relay    *Relay
	upstream *upstream
	// output is how many bytes the server has sent to the client.
	output int
}

// backlogged returns a relayed connection whose client has sent one byte, and whose server has sent
// output until all buffers were full.
func backlogged(t *testing.T) relayed {
	backend, l := listen(t), listen(t)
	s := Server{"a", backend.Addr().String()}
	c := relayed{relay: &Relay{
		Servers: fakeServers{
			list:    []Server{s},
			healthy: func(context.Context, string) bool { return true },
		},
	}}
	var running sync.WaitGroup
	running.Go(func() { c.relay.Serve(t.Context(), []net.Listener{l}) })
	t.Cleanup(running.Wait)
	var err error
	if c.client, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	if c.server, err = backend.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.client.Close(), c.server.Close() })
	c.client.Write([]byte{1})
	c.server.Read(make([]byte, 1))
	for piece := slices.Repeat([]byte{1}, 64<<10); !errors.Is(err, os.ErrDeadlineExceeded); {
		var n int
		c.server.SetWriteDeadline(time.Now().Add(3 * resetCheckInterval))
		n, err = c.server.Write(piece)
		c.output += n
	}
	c.relay.mu.Lock()
	defer c.relay.mu.Unlock()
	c.upstream = c.relay.upstreams[s]
	return c
}

func TestFailureDiscardsOutput(t *testing.T) {
	for name, fail := range map[string]func(relayed){
		"reset":         func(c relayed) { tcpreset.Reset(c.server) },
		"failed server": func(c relayed) { c.upstream.cancel() },
	} {
		c := backlogged(t)
		fail(c)
		select {
		case <-c.upstream.ctx.Done():
		case <-time.After(5 * time.Second):
			t.Errorf("%s: the relay waits for the client to read its output", name)
		}
		if n, err := io.Copy(io.Discard, c.client); err == nil {
			t.Errorf("%s: the client got %d bytes and an orderly close", name, n)
		}
	}
}

func TestOrderlyCloseDeliversOutput(t *testing.T) {
	for _, halfClose := range []bool{false, true} {
		c := backlogged(t)
		if halfClose {
			c.client.CloseWrite()
			io.Copy(io.Discard, c.server)
		}
		c.server.Close()
		if n, err := io.Copy(io.Discard, c.client); n != int64(c.output) || err != nil {
			t.Errorf("half-close %t: got %d of %d bytes, and %v", halfClose, n, c.output, err)
		}
		if got := c.upstream.bytes.Load(); got != int64(c.output)+1 {
			t.Errorf("counted %d of %d bytes", got, c.output+1)
		}
	}
}
