package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

func TestApply(t *testing.T) {
	var got ApplyRequest
	n := start(t, handler{apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) {
		got = *r
		return append([]byte("re:"), r.Command...), nil
	}}, nil)
	c := client(t, n, nil)
	for _, size := range sizes {
		want := ApplyRequest{From: "b", Datacenter: "dc1", Token: "secret", Forwarded: size%2 == 0, Command: pattern(size)}
		result, err := c.Apply(t.Context(), "a", &want)
		if err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		if got.From != want.From || got.Datacenter != want.Datacenter || got.Token != want.Token || got.Forwarded != want.Forwarded || !bytes.Equal(got.Command, want.Command) {
			t.Fatalf("%d bytes: the handler got %.200v", size, got)
		}
		if !bytes.Equal(result, append([]byte("re:"), want.Command...)) {
			t.Fatalf("%d bytes: the result has %d", size, len(result))
		}
	}
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); err != nil || got.From != "b" {
		t.Errorf("a request without a sender: %v, from %q", err, got.From)
	}
}

func TestQuery(t *testing.T) {
	options := mvcc.ReadOptions{Datacenter: "dc2", Mode: 2, MaxStale: 5 * time.Second, Index: 1 << 40, Wait: time.Minute}
	meta := mvcc.Meta{Index: 1 << 50, Epoch: 1 << 63, KnownLeader: true, LastContact: time.Millisecond, Mode: 1, Filtered: true}
	var got QueryRequest
	n := start(t, handler{query: func(_ context.Context, r *QueryRequest, send func(Reply) error) error {
		got = *r
		if len(r.Query) > 0 {
			return send(Reply{Meta: meta, Body: r.Query, More: true})
		}
		for i, size := range sizes {
			if err := send(Reply{Meta: meta, Body: pattern(size), More: i+1 < len(sizes)}); err != nil {
				return err
			}
		}
		return nil
	}}, nil)
	c := client(t, n, nil)
	for _, size := range sizes {
		seen := 0
		err := c.Query(t.Context(), "a", &QueryRequest{Token: "t", Forwarded: true, Options: options, Query: pattern(size)}, func(r Reply) error {
			if size > 0 {
				seen = slices.Index(sizes, size) // the one reply echoes the query
				r.More = r.More && seen+1 < len(sizes)
			}
			if !bytes.Equal(r.Body, pattern(sizes[seen])) || r.Meta != meta || r.More != (seen+1 < len(sizes)) {
				t.Errorf("reply %d has %d bytes, %+v, more %t", seen, len(r.Body), r.Meta, r.More)
			}
			seen++
			return nil
		})
		if err != nil || size == 0 && seen != len(sizes) || seen == 0 {
			t.Fatalf("%d bytes: %d replies, %v", size, seen, err)
		}
		if got.From != "b" || got.Token != "t" || !got.Forwarded || got.Options != options || !bytes.Equal(got.Query, pattern(size)) {
			t.Fatalf("%d bytes: the handler got %.300v", size, got)
		}
	}
}

func TestQueryEndedByCaller(t *testing.T) {
	t.Parallel()
	ended := make(chan error, 1)
	n := start(t, handler{query: func(ctx context.Context, r *QueryRequest, send func(Reply) error) error {
		if err := send(Reply{}); err != nil {
			return err
		}
		<-ctx.Done()
		ended <- ctx.Err()
		return ctx.Err()
	}}, nil)
	c := client(t, n, nil)
	enough := errors.New("enough")
	if err := c.Query(t.Context(), "a", &QueryRequest{}, func(Reply) error { return enough }); err != enough {
		t.Errorf("error %v, want the one of each", err)
	}
	await(t, "the handler's context", ended)

	ctx, cancel := context.WithCancel(t.Context())
	err := c.Query(ctx, "a", &QueryRequest{}, func(Reply) error { cancel(); return nil })
	if !errors.Is(err, context.Canceled) || Unsent(err) || Lost(err) {
		t.Errorf("cancelled: %v", err)
	}
	await(t, "the handler's context", ended)

	ctx, cancel = context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := c.Query(ctx, "a", &QueryRequest{}, func(Reply) error { return nil }); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("deadline: %v", err)
	}
	await(t, "the handler's context", ended)
}

func TestErrorsCross(t *testing.T) {
	long := strings.Repeat("x", MaxErrorBytes+1)
	for _, c := range []struct {
		name string
		give error
		code mvcc.Code
		text string
		is   error
	}{
		{"coded", &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}, mvcc.NoLeader, "No cluster leader", nil},
		{"wrapped", fmt.Errorf("here: %w", &mvcc.Error{Code: mvcc.DiskFull, Text: "full"}), mvcc.DiskFull, "full", nil},
		{"unknown code", &mvcc.Error{Code: 200, Text: "later"}, 200, "later", nil},
		{"plain", errors.New("it broke"), mvcc.Internal, "it broke", nil},
		{"too long", errors.New(long), mvcc.Internal, long[:MaxErrorBytes], nil},
		{"cancelled", fmt.Errorf("x: %w", context.Canceled), 0, "", context.Canceled},
		{"deadline", context.DeadlineExceeded, 0, "", context.DeadlineExceeded},
		{"panic", nil, mvcc.Internal, "internal server error: ouch", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			give := func() error {
				if c.give == nil {
					panic("ouch")
				}
				return c.give
			}
			n := start(t, handler{
				apply: func(context.Context, *ApplyRequest) ([]byte, error) { return nil, give() },
				query: func(_ context.Context, _ *QueryRequest, send func(Reply) error) error {
					return errors.Join(send(Reply{Body: []byte("first")}), give())
				},
			}, nil)
			cl := client(t, n, nil)
			_, applied := cl.Apply(t.Context(), "a", &ApplyRequest{})
			replies := 0
			asked := cl.Query(t.Context(), "a", &QueryRequest{}, func(Reply) error { replies++; return nil })
			for _, err := range []error{applied, asked} {
				if err == nil || Unsent(err) || Lost(err) {
					t.Fatalf("error %v, unsent %t, lost %t", err, Unsent(err), Lost(err))
				}
				coded, isCoded := errors.AsType[*mvcc.Error](err)
				switch {
				case c.is != nil && !errors.Is(err, c.is):
					t.Errorf("error %v, want %v", err, c.is)
				case c.is == nil && (!isCoded || coded.Code != c.code || coded.Text != c.text):
					t.Errorf("error %#v, want code %d, %q", err, c.code, c.text)
				}
			}
			if replies != 1 {
				t.Errorf("%d replies before the error", replies)
			}
		})
	}
}

func TestTooLarge(t *testing.T) {
	n := start(t, handler{
		apply: func(context.Context, *ApplyRequest) ([]byte, error) { return make([]byte, MaxBodyBytes+1), nil },
		query: func(_ context.Context, _ *QueryRequest, send func(Reply) error) error {
			return send(Reply{Body: make([]byte, MaxBodyBytes+1)})
		},
	}, nil)
	c := client(t, n, nil)
	received := 0
	if err := c.Query(t.Context(), "a", &QueryRequest{}, func(r Reply) error { received = len(r.Body); return nil }); err != nil || received != MaxBodyBytes+1 {
		t.Errorf("a large reply: %d bytes, %v", received, err)
	}
	_, tooMuch := c.Apply(t.Context(), "a", &ApplyRequest{Command: make([]byte, MaxRequestBytes+1)})
	_, result := c.Apply(t.Context(), "a", &ApplyRequest{})
	_, token := c.Apply(t.Context(), "a", &ApplyRequest{Token: strings.Repeat("x", MaxTokenBytes+1)})
	for name, err := range map[string]error{
		"command": tooMuch, "token": token, "result": result,
		"reply": sendReply(nil, Reply{Source: &Source{Size: maxReplyBytes + 1}}),
	} {
		if mvcc.CodeOf(err) != mvcc.TooLarge || Unsent(err) || !strings.Contains(err.Error(), "the limit is") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnsent(t *testing.T) {
	const nobody = "127.0.0.1:1"
	n := start(t, echoing, nil)
	alone := serve(t, blue) // a Mux without a Server
	for _, c := range []struct {
		name   string
		change func(*ClientConfig)
		to     string
		says   string
		status Status
	}{
		{"another cluster", func(c *ClientConfig) { c.Cluster = FixedCluster(green) }, "a", clusterText(green), StatusWrongCluster},
		{"another node", nil, "c", `it is node "a", expected node "c"`, StatusWrongTarget},
		{"not served", func(c *ClientConfig) {
			c.Servers = resolver(func(string) (string, error) { return alone.cfg.Listener.Addr().String(), nil })
		}, "a", "protocol not served", StatusNotServed},
		{"no address", func(c *ClientConfig) {
			c.Servers = resolver(func(string) (string, error) { return "", errors.New("no such member") })
		}, "a", "no such member", 0},
		{"refused", func(c *ClientConfig) { c.Servers = resolver(func(string) (string, error) { return nobody, nil }) }, "a", "refused", 0},
		{"cut", func(c *ClientConfig) {
			c.Net = func(context.Context, string) (net.Conn, error) { return nil, errors.New("the cable is cut") }
		}, "a", "the cable is cut", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			cl := client(t, n, c.change)
			_, err := cl.Apply(t.Context(), c.to, &ApplyRequest{})
			if !Unsent(err) || Lost(err) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("error %v, unsent %t, want one that says %q", err, Unsent(err), c.says)
			}
			if c.status != 0 && !errors.Is(err, &HandshakeError{Status: c.status}) {
				t.Errorf("error %v is not the refusal %s", err, c.status)
			}
		})
	}
}

func TestFailedDialIsRemembered(t *testing.T) {
	n := start(t, echoing, nil)
	var dials, resolves atomic.Int32
	var broken atomic.Bool
	broken.Store(true)
	c := client(t, n, func(c *ClientConfig) {
		c.Servers = resolver(func(string) (string, error) { resolves.Add(1); return n.address(), nil })
		c.Net = func(ctx context.Context, address string) (net.Conn, error) {
			dials.Add(1)
			if broken.Load() {
				return nil, errors.New("cut")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	})
	long := &ApplyRequest{Command: make([]byte, 16<<10)}
	_, err := c.Apply(t.Context(), "a", long)
	if !Unsent(err) {
		t.Fatal(err)
	}
	c.mu.Lock()
	l := c.links["a"]
	if l.pause != RedialMin {
		t.Errorf("the first pause is %v", l.pause)
	}
	l.until = time.Now().Add(time.Hour)
	c.mu.Unlock()
	broken.Store(false)
	if _, again := c.Apply(t.Context(), "a", long); !Unsent(again) || again.Error() != err.Error() || dials.Load() != 1 {
		t.Errorf("in the pause: %v after %d dials", again, dials.Load())
	}
	c.mu.Lock()
	l.until = time.Now()
	c.mu.Unlock()
	if _, err := c.Apply(t.Context(), "a", long); err != nil || dials.Load() != 2 || resolves.Load() != 2 {
		t.Errorf("after the pause: %v, %d dials, %d addresses", err, dials.Load(), resolves.Load())
	}
	var calls sync.WaitGroup
	for range 50 {
		calls.Go(func() {
			if _, err := c.Apply(t.Context(), "a", long); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	if dials.Load() != 2 {
		t.Errorf("%d dials for a connection that holds", dials.Load())
	}
}

// TestDialHangs tests calls while a dial hangs, as on a network that drops the first packets.
func TestDialHangs(t *testing.T) {
	n := start(t, echoing, nil)
	dialling := make(chan struct{}, 1)
	c := client(t, n, func(c *ClientConfig) {
		c.Net = func(ctx context.Context, _ string) (net.Conn, error) {
			dialling <- struct{}{}
			<-ctx.Done()
			return nil, ctx.Err()
		}
	})
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 2)
	call := func(ctx context.Context) {
		_, err := c.Apply(ctx, "a", &ApplyRequest{})
		failed <- err
	}
	go call(ctx)
	await(t, "the dial", dialling)
	cancel()
	if err := await(t, "the call that was cancelled", failed); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
	go call(t.Context()) // it waits for the same dial
	_ = c.Close()
	if err := await(t, "the call of a client that closed", failed); !Unsent(err) {
		t.Errorf("error %v", err)
	}
}

// TestBusy checks that the server refuses calls when any of its concurrency limits is reached.
func TestBusy(t *testing.T) {
	n := start(t, echoing, nil)
	c := client(t, n, nil)
	long := &ApplyRequest{Command: pattern(2 * MaxMessageBytes)}
	for name, count := range map[string]struct {
		of    *atomic.Int64
		limit int64
	}{
		"calls":     {&n.server.calls, MaxCalls},
		"receiving": {&n.server.receiving, MaxReceiving},
	} {
		count.of.Add(count.limit)
		if _, err := c.Apply(t.Context(), "a", long); !Unsent(err) || !strings.Contains(err.Error(), fmt.Sprintf("the limit is %d", count.limit)) {
			t.Errorf("%s: %v", name, err)
		}
		count.of.Add(-count.limit)
		if result, err := c.Apply(t.Context(), "a", long); err != nil || !bytes.Equal(result, long.Command) {
			t.Errorf("%s, after: %d bytes, %v", name, len(result), err)
		}
	}
	c.mu.Lock()
	conn := c.links["a"].conn
	conn.calls += MaxStreams
	c.mu.Unlock()
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); !Unsent(err) || !strings.Contains(err.Error(), "calls are in progress") {
		t.Errorf("streams: %v", err)
	}
	c.mu.Lock()
	conn.calls -= MaxStreams
	c.mu.Unlock()
}

func TestConnectionBreaks(t *testing.T) {
	begun := make(chan struct{}, 1)
	hangs := handler{apply: func(ctx context.Context, r *ApplyRequest) ([]byte, error) {
		if len(r.Command) == 0 {
			return nil, nil
		}
		begun <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	n := start(t, hangs, nil)
	second := start(t, echoing, nil)
	var conn net.Conn
	target := n
	c := client(t, n, func(c *ClientConfig) {
		c.Servers = resolver(func(string) (string, error) { return target.address(), nil })
		c.Net = func(ctx context.Context, address string) (net.Conn, error) {
			var err error
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
			return conn, err
		}
	})
	long := bytes.Repeat([]byte("x"), 16<<10)
	failed := make(chan error, 1)
	go func() {
		_, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: long})
		failed <- err
	}()
	await(t, "the handler", begun)
	_ = conn.Close()
	if err := await(t, "the call", failed); !Lost(err) || Unsent(err) {
		t.Errorf("error %v, lost %t", err, Lost(err))
	}
	target = second // the server has another address now
	for {
		result, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: long})
		if err == nil {
			if !bytes.Equal(result, long) {
				t.Errorf("the result has %d bytes", len(result))
			}
			break
		}
		if !Unsent(err) {
			t.Fatalf("after the connection broke: %v", err)
		}
	}
}

func TestForgetAndClose(t *testing.T) {
	begun := make(chan struct{}, 2)
	n := start(t, handler{
		apply: func(context.Context, *ApplyRequest) ([]byte, error) { return nil, nil },
		query: func(ctx context.Context, _ *QueryRequest, _ func(Reply) error) error {
			begun <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		},
	}, nil)
	c := client(t, n, nil)
	hang := func() <-chan error {
		failed := make(chan error, 1)
		go func() { failed <- c.Query(t.Context(), "a", &QueryRequest{}, nil) }()
		await(t, "the handler", begun)
		return failed
	}
	failed := hang()
	c.Forget("a")
	c.Forget("nobody")
	if err := await(t, "the call", failed); !Lost(err) {
		t.Errorf("forgotten: %v", err)
	}
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); err != nil {
		t.Errorf("after it was forgotten: %v", err)
	}
	failed = hang()
	_ = c.Close()
	if err := await(t, "the call", failed); !Lost(err) {
		t.Errorf("closed: %v", err)
	}
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); !Unsent(err) {
		t.Errorf("after Close: %v", err)
	}
	if len(c.conns) != 0 || len(c.links) != 0 {
		t.Errorf("%d connections, %d links are left", len(c.conns), len(c.links))
	}
}

func TestConnsPerClient(t *testing.T) {
	n := start(t, echoing, func(m *MuxConfig, _ *ServerConfig) { m.ConnsPerClient = 2 })
	first, second := client(t, n, nil), client(t, n, nil)
	for _, c := range []*Client{first, second} {
		if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	third := client(t, n, nil)
	if _, err := third.Apply(t.Context(), "a", &ApplyRequest{}); !errors.Is(err, &HandshakeError{Status: StatusTooMany}) || !Unsent(err) {
		t.Fatalf("the third connection: %v", err)
	}
	if conn, err := dialer(n.mux, blue).Dial(t.Context(), ProtocolRaft, "a", 0); err != nil {
		t.Errorf("another protocol: %v", err)
	} else {
		_ = conn.Close()
	}
	n.mux.SetConnsPerClient(3)
	fourth := client(t, n, nil)
	if _, err := fourth.Apply(t.Context(), "a", &ApplyRequest{}); err != nil {
		t.Errorf("after the limit was raised: %v", err)
	}
	_ = first.Close()
	for {
		_, err := third.Apply(t.Context(), "a", &ApplyRequest{})
		if err == nil {
			break
		}
		if !errors.Is(err, &HandshakeError{Status: StatusTooMany}) {
			t.Fatal(err)
		}
	}
}

// TestHerd sends all queries of an agent at once, as happens when it switches servers. None may be
// refused.
func TestHerd(t *testing.T) {
	const herd = 3000
	var begun sync.WaitGroup
	begun.Add(herd)
	n := start(t, handler{query: func(ctx context.Context, _ *QueryRequest, send func(Reply) error) error {
		begun.Done()
		<-ctx.Done()
		return ctx.Err()
	}}, nil)
	c := client(t, n, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	gate := make(chan struct{})
	for range herd {
		calls.Go(func() {
			<-gate
			if err := c.Query(ctx, "a", &QueryRequest{Query: command32}, nil); !errors.Is(err, context.Canceled) {
				t.Error(err)
				begun.Done()
			}
		})
	}
	close(gate)
	all := make(chan struct{})
	go func() { begun.Wait(); close(all) }()
	await(t, "all handlers", all)
	cancel()
	calls.Wait()
}
