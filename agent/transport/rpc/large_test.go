package rpc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// largeSize exceeds all that gRPC buffers for one call.
const largeSize = 4 << 20

// inPieces returns a function that writes b in pieces that do not match the size of messages.
func inPieces(b []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{bytes.NewReader(b)}, make([]byte, 5000))
		return err
	}
}

// replying returns a handler that responds to each query with the result of reply.
func replying(reply func(ctx context.Context, r *QueryRequest) Reply) handler {
	return handler{query: func(ctx context.Context, r *QueryRequest, send func(Reply) error) error { return send(reply(ctx, r)) }}
}

type outcome struct {
	Reply
	err error
}

// ask starts a query.
func ask(ctx context.Context, c *Client, r QueryRequest) <-chan outcome {
	done := make(chan outcome, 1)
	go func() {
		var o outcome
		o.err = c.Query(ctx, "a", &r, func(got Reply) error {
			o.Reply = got
			return nil
		})
		done <- o
	}()
	return done
}

func bodyOf(t *testing.T, o outcome) []byte {
	t.Helper()
	if o.err != nil {
		t.Fatal(o.err)
	}
	if o.Large == nil {
		return o.Body
	}
	body, err := o.Large.Decode(func(r io.Reader) (any, error) { return io.ReadAll(r) })
	if err != nil {
		t.Fatal(err)
	}
	return body.([]byte)
}

// signal returns a function for [QueryRequest.Progress], and a channel that receives after its calls.
func signal() (func(), <-chan struct{}) {
	c := make(chan struct{}, 1)
	return func() {
		select {
		case c <- struct{}{}:
		default:
		}
	}, c
}

func TestNewReply(t *testing.T) {
	for _, c := range []struct {
		size, keep       int
		streamed, digest bool
	}{
		{0, 0, false, false},
		{100, 0, false, false},
		{LargeBytes, 0, false, false},
		{LargeBytes + 1, 0, true, true},
		{1 << 20, 1 << 20, false, true},
		{1<<20 + 1, 1 << 20, true, true},
	} {
		body := pattern(c.size)
		r, err := NewReply(inPieces(body), c.keep)
		if err != nil || r.Size() != c.size || (r.Source != nil) != c.streamed || (!c.streamed && !bytes.Equal(r.Body, body)) {
			t.Errorf("%+v: got %d bytes, streamed %t, %v", c, r.Size(), r.Source != nil, err)
		}
		var want Digest
		if c.digest {
			want = sha256.Sum256(body)
		}
		if r.Digest != want {
			t.Errorf("%+v: got the digest %x, want %x", c, r.Digest, want)
		}
	}
}

func TestEveryKindOfBodyArrivesWhole(t *testing.T) {
	var reply atomic.Pointer[Reply]
	c := client(t, start(t, replying(func(context.Context, *QueryRequest) Reply { return *reply.Load() }), nil), nil)
	for _, size := range sizes {
		body := pattern(size)
		for _, sent := range []Reply{{Body: body}, {Source: &Source{size, inPieces(body)}}} {
			reply.Store(&sent)
			for _, sharing := range []Sharing{Unshared, ShareDecoded} {
				got := await(t, "the reply", ask(t.Context(), c, QueryRequest{Sharing: sharing}))
				if !bytes.Equal(bodyOf(t, got), body) || (got.Large != nil) != (sharing != Unshared && size > LargeBytes) {
					t.Errorf("%d bytes, streamed %t, sharing %d: got %d bytes, large %t", size, sent.Source != nil, sharing, got.Size(), got.Large != nil)
				}
			}
		}
	}
}

func TestSourceOfAnotherSizeIsAnError(t *testing.T) {
	for _, written := range []int{largeSize - 1, largeSize + 1} {
		c := client(t, start(t, replying(func(context.Context, *QueryRequest) Reply {
			return Reply{Source: &Source{largeSize, inPieces(pattern(written))}}
		}), nil), nil)
		if got := await(t, "the error", ask(t.Context(), c, QueryRequest{Sharing: ShareDecoded})); got.err == nil || !strings.Contains(got.err.Error(), "was announced") {
			t.Errorf("%d bytes instead of %d gave %v", written, largeSize, got.err)
		}
	}
}

// The token of these queries selects the digest, and the reply has the request's index.
func TestOnlyEqualRepliesAreShared(t *testing.T) {
	body := pattern(largeSize)
	c := client(t, start(t, replying(func(_ context.Context, r *QueryRequest) Reply {
		reply := Reply{Meta: mvcc.Meta{Index: r.Options.Index}, Body: body}
		copy(reply.Digest[:], strings.TrimSuffix(r.Token, "-too"))
		return reply
	}), nil), nil)
	get := func(token, query string, sharing Sharing) outcome {
		index := uint64(len(token))
		got := await(t, "the reply", ask(t.Context(), c, QueryRequest{Token: token, Query: []byte(query), Sharing: sharing, Options: mvcc.ReadOptions{Index: index}}))
		if got.err != nil || got.Meta.Index != index {
			t.Fatalf("got the index %d, want %d: %v", got.Meta.Index, index, got.err)
		}
		return got
	}
	first, undigested := get("all", "q", ShareDecoded), get("", "q", ShareDecoded)
	decoded := bodyOf(t, first)
	if same := get("all-too", "q", ShareDecoded); same.Large != first.Large || &bodyOf(t, same)[0] != &decoded[0] {
		t.Error("another token with the same result did not share it")
	}
	for name, other := range map[string]outcome{
		"another digest": get("less", "q", ShareDecoded), "another query": get("all", "r", ShareDecoded),
		"another use": get("all", "q", ShareEncoded), "no digest": get("", "q", ShareDecoded),
	} {
		if other.Large == first.Large || other.Large == undigested.Large {
			t.Errorf("a reply with %s was shared", name)
		}
	}
}

func TestSharingKeepsNothingInMemory(t *testing.T) {
	c := client(t, start(t, replying(func(context.Context, *QueryRequest) Reply {
		return Reply{Body: pattern(largeSize), Digest: Digest{1}}
	}), nil), nil)
	bodyOf(t, await(t, "the reply", ask(t.Context(), c, QueryRequest{Sharing: ShareDecoded})))
	c.mu.Lock()
	table := c.links["a"].conn.large
	c.mu.Unlock()
	for end := time.Now().Add(limit); ; runtime.GC() {
		table.mu.Lock()
		left := len(table.bodies)
		table.mu.Unlock()
		if left == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatal("the body is still in memory")
		}
	}
}

// pausing serves a large body with a digest. Each transfer pauses after its first messages.
type pausing struct {
	body   []byte
	resume chan struct{}
	ended  chan error // receives the result of each transfer
}

func startPausing(t *testing.T) (*pausing, *Client) {
	p := &pausing{pattern(largeSize), make(chan struct{}), make(chan error, 10)}
	return p, client(t, start(t, replying(func(ctx context.Context, r *QueryRequest) Reply {
		reply := Reply{Source: &Source{largeSize, func(w io.Writer) (err error) {
			defer func() { p.ended <- err }()
			if _, err := w.Write(p.body[:2*partBytes]); err != nil {
				return err
			}
			select {
			case <-p.resume:
			case <-ctx.Done():
				return ctx.Err()
			}
			_, err = w.Write(p.body[2*partBytes:])
			return err
		}}}
		copy(reply.Digest[:], "digest"+r.Token)
		return reply
	}), nil), nil)
}

// awaitCallers waits until n calls wait for a transfer with a digest.
func awaitCallers(t *testing.T, c *Client, n int) {
	t.Helper()
	count := func() (callers int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for conn := range c.conns {
			conn.large.mu.Lock()
			for _, found := range conn.large.bodies {
				if l := found.Value(); l != nil {
					l.mu.Lock()
					callers += len(l.callers)
					l.mu.Unlock()
				}
			}
			conn.large.mu.Unlock()
		}
		return callers
	}
	for end := time.Now().Add(limit); count() != n; runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("%d calls wait for a transfer, want %d", count(), n)
		}
	}
}

func TestTransferOutlivesTheCallThatStartedIt(t *testing.T) {
	p, c := startPausing(t)
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	first := ask(ctx, c, QueryRequest{Sharing: ShareDecoded})
	awaitCallers(t, c, 1)
	var parts atomic.Int64
	second := ask(t.Context(), c, QueryRequest{Sharing: ShareDecoded, Progress: func() { parts.Add(1) }})
	if err := await(t, "the end of the second transfer", p.ended); err == nil {
		t.Fatal("the second call received its own copy")
	}
	giveUp()
	if got := await(t, "the first call", first); !errors.Is(got.err, context.Canceled) {
		t.Errorf("the canceled call got %v", got.err)
	}
	close(p.resume)
	if !bytes.Equal(bodyOf(t, await(t, "the second call", second)), p.body) {
		t.Error("the body differs")
	}
	if n := parts.Load(); n < largeSize/partBytes-2 {
		t.Errorf("the second call saw the progress of only %d parts", n)
	}
}

func TestAbandonedTransferEndsAndIsNotShared(t *testing.T) {
	p, c := startPausing(t)
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	first := ask(ctx, c, QueryRequest{Sharing: ShareDecoded})
	awaitCallers(t, c, 1)
	giveUp()
	await(t, "the first call", first)
	if err := await(t, "the end of the transfer", p.ended); err == nil {
		t.Error("the server completed a transfer that nobody wanted")
	}
	close(p.resume)
	if !bytes.Equal(bodyOf(t, await(t, "the next call", ask(t.Context(), c, QueryRequest{Sharing: ShareDecoded}))), p.body) {
		t.Error("the body differs")
	}
}

// withMemory gives c a memory limit.
func withMemory(c *Client, bytes int64) *Client {
	c.memory.Configured = bytes
	return c
}

func TestResponseAboveHalfOfTheMemoryIsRefused(t *testing.T) {
	n := start(t, replying(func(context.Context, *QueryRequest) Reply { return Reply{Body: pattern(largeSize)} }), nil)
	bodyOf(t, await(t, "the reply", ask(t.Context(), withMemory(client(t, n, nil), 2*largeSize), QueryRequest{Sharing: ShareDecoded})))
	err := await(t, "the refusal", ask(t.Context(), withMemory(client(t, n, nil), 2*largeSize-2), QueryRequest{Sharing: ShareDecoded})).err
	const want = "the response has 4194304 bytes, but agent b accepts at most 4194303, because its memory limit is 8388606 bytes (" + memory.Configured + ")"
	if mvcc.CodeOf(err) != mvcc.TooLarge || !strings.Contains(err.Error(), want) || TryElsewhere(err) {
		t.Errorf("got %v", err)
	}
}

// The attempts of these reads have different tokens, so that they do not share their transfers.
func TestHedgedReadReceivesOneHugeResponseAtATime(t *testing.T) {
	for name, c := range map[string]struct {
		memory    int64
		receiving int
	}{"several copies fit": {8 * largeSize, 2}, "one copy fits": {8*largeSize - 8, 1}} {
		t.Run(name, func(t *testing.T) {
			p, calls := startPausing(t)
			withMemory(calls, c.memory)
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			hedge := new(Hedge)
			hedge.overtook.Store(true) // on a busy machine, the second attempt could otherwise replace the first
			first := ask(ctx, calls, QueryRequest{Token: "1", Sharing: ShareDecoded, Hedge: hedge})
			awaitCallers(t, calls, 1)
			progress, progressed := signal()
			second := ask(t.Context(), calls, QueryRequest{Token: "2", Sharing: ShareDecoded, Hedge: hedge, Progress: progress})
			if c.receiving == 1 {
				for range 3 { // more often than messages have arrived
					await(t, "progress while the second attempt waits", progressed)
				}
			}
			awaitCallers(t, calls, c.receiving)
			giveUp()
			await(t, "the first attempt", first)
			close(p.resume)
			bodyOf(t, await(t, "the second attempt", second))
			if (hedge.receiving.Load() != nil) != (c.receiving == 1) {
				t.Error("a third attempt could receive another copy after the success")
			}
		})
	}
}

func TestSlowHugeResponseIsOvertaken(t *testing.T) {
	t.Parallel()
	p, c := startPausing(t)
	withMemory(c, 2*largeSize)
	hedge := new(Hedge)
	first := ask(t.Context(), c, QueryRequest{Token: "1", Sharing: ShareDecoded, Hedge: hedge})
	awaitCallers(t, c, 1)
	second := ask(t.Context(), c, QueryRequest{Token: "2", Sharing: ShareDecoded, Hedge: hedge})
	if err := await(t, "the slow attempt", first).err; err != errOvertaken || !TryElsewhere(err) {
		t.Errorf("the slow attempt got %v", err)
	}
	close(p.resume)
	bodyOf(t, await(t, "the second attempt", second))
}

func TestOnlyAnAttemptThatIsFarBehindIsOvertakenAndOnlyOnce(t *testing.T) {
	for _, c := range []struct {
		received           int64
		again, isOvertaken bool
	}{{24, false, true}, {25, false, false}, {24, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			var hedge Hedge
			current, body := &hedgeTurn{overtaken: make(chan struct{})}, &Large{size: 100}
			body.received.Store(c.received)
			current.body.Store(body)
			hedge.receiving.Store(current)
			hedge.overtook.Store(c.again)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			go hedge.acquire(ctx, &hedgeTurn{}, &QueryRequest{})
			select {
			case <-current.overtaken:
			case <-ctx.Done():
			}
			if took := time.Since(began); (took == overtakeDelay) != c.isOvertaken {
				t.Errorf("%+v: the wait ended after %v", c, took)
			}
		})
	}
}

func TestRelayedBodyKeepsItsDigest(t *testing.T) {
	body := pattern(largeSize)
	upstream := client(t, start(t, replying(func(context.Context, *QueryRequest) Reply { return Reply{Body: body, Digest: Digest{7}} }), nil), nil)
	c := client(t, start(t, handler{query: func(ctx context.Context, _ *QueryRequest, send func(Reply) error) error {
		return upstream.Query(ctx, "a", &QueryRequest{Sharing: ShareEncoded}, send)
	}}, nil), nil)
	first := await(t, "the reply", ask(t.Context(), c, QueryRequest{Sharing: ShareDecoded}))
	second := await(t, "the reply", ask(t.Context(), c, QueryRequest{Sharing: ShareDecoded}))
	if !bytes.Equal(bodyOf(t, first), body) || first.Large != second.Large {
		t.Errorf("got %d bytes, shared %t", first.Size(), first.Large == second.Large)
	}
}

func TestIdleTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, idle := NewIdleTimer(t.Context(), time.Second)
		for range 10 {
			time.Sleep(time.Second - 1) // in virtual time
			idle.Restart()
		}
		if ctx.Err() != nil {
			t.Fatal("the timer expired despite progress")
		}
		began := time.Now()
		<-ctx.Done()
		if err := idle.Stop(ctx.Err()); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		if err := idle.Stop(nil); err != nil {
			t.Errorf("a success became %v", err)
		}

		parent, cancel := context.WithCancel(t.Context())
		ctx, idle = NewIdleTimer(parent, time.Second)
		cancel()
		if err := idle.Stop(ctx.Err()); err != context.Canceled {
			t.Errorf("the caller's cancellation became %v", err)
		}
	})
}
