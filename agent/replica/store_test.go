package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/consensus/consensustest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

const testHold = 7 * time.Second

// nobody is a Raft transport that reaches no other server.
type nobody struct {
	once   sync.Once
	closed chan struct{}
}

func (n *nobody) Accept() (net.Conn, error) {
	<-n.closed
	return nil, net.ErrClosed
}

func (n *nobody) Close() error {
	n.once.Do(func() { close(n.closed) })
	return nil
}

func (*nobody) Dial(id string, _ time.Duration) (net.Conn, error) {
	return nil, errors.New("nobody is " + id)
}

// dropMetrics replaces the global metrics sink, to which Raft writes, with one that discards
// everything. The previous sink may belong to an agent of another test, outside this test's virtual
// time.
func dropMetrics(t *testing.T) {
	t.Helper()
	config := metrics.DefaultConfig("test")
	config.EnableRuntimeMetrics = false
	if _, err := metrics.NewGlobal(config, &metrics.BlackholeSink{}); err != nil {
		t.Fatal(err)
	}
}

// newStore returns the store of an in-memory server that has no cluster yet.
func newStore(t *testing.T) *Store {
	t.Helper()
	dropMetrics(t)
	machine := state.NewMachine()
	node, err := consensustest.Open(consensus.Config{ID: "a", FSM: machine, Stream: &nobody{closed: make(chan struct{})}, Multiplier: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Stop(); err != nil {
			t.Error(err)
		}
	})
	return newAlone(Config{ID: "a", Machine: machine, Node: node, Hold: testHold})
}

// newLeader returns the store of the only server of a cluster.
func newLeader(t *testing.T) *Store {
	t.Helper()
	b := newStore(t)
	if _, err := b.Node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := b.Node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	return b
}

// depose makes a sole leader lose its leadership permanently, by adding an unreachable voter to the
// Raft configuration.
func depose(t *testing.T, b *Store) {
	t.Helper()
	if err := b.Node.AddVoter(t.Context(), "unreachable"); err != nil {
		t.Fatal(err)
	}
	if _, err := apply(t.Context(), b, &kv.Set{Key: "lost"}); err == nil {
		t.Fatal("a write without a quorum succeeded")
	}
	synctest.Wait()
}

// A server that is not the leader rejects a forwarded command at once. If it waited to become the
// leader, the command could enter the log after its sender has given up.
func TestForwardedCommandIsNotHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		depose(t, b)
		data, err := state.Encode(&kv.Set{Key: "late"}, 1, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		for forwarded, want := range map[bool]time.Duration{true: 0, false: testHold} {
			began := time.Now()
			if _, err := b.ApplyEncoded(t.Context(), mvcc.WriteOptions{}, data, forwarded); mvcc.CodeOf(err) != mvcc.NoLeader || time.Since(began) != want {
				t.Errorf("forwarded: %t: after %v, want %v: %v", forwarded, time.Since(began), want, err)
			}
		}
	})
}

func apply(ctx context.Context, b *Store, cmd any) (bool, error) {
	r, err := b.Apply(ctx, mvcc.WriteOptions{}, cmd)
	return r.OK, err
}

func readKey(ctx context.Context, b *Store, o mvcc.ReadOptions, q *kv.Get) (*kv.Entry, mvcc.Meta, error) {
	value, meta, err := b.Read(ctx, o, q)
	e, _ := value.(*kv.Entry)
	return e, meta, err
}

func set(t *testing.T, b *Store, key, value string) {
	t.Helper()
	if ok, err := apply(t.Context(), b, &kv.Set{Key: key, Value: []byte(value)}); !ok || err != nil {
		t.Fatalf("set %s: %v %v", key, ok, err)
	}
}

// reading is a blocking query in progress, and later its result.
type reading struct {
	done  chan struct{}
	after time.Duration
	entry *kv.Entry
	meta  mvcc.Meta
	err   error
}

// read begins to read a key in a goroutine, and returns once it waits or is done.
func read(ctx context.Context, b *Store, o mvcc.ReadOptions, key string) *reading {
	r := &reading{done: make(chan struct{})}
	began := time.Now()
	go func() {
		defer close(r.done)
		r.entry, r.meta, r.err = readKey(ctx, b, o, &kv.Get{Key: key})
		r.after = time.Since(began)
	}()
	synctest.Wait()
	return r
}

func (r *reading) waits(t *testing.T, when string) {
	t.Helper()
	synctest.Wait()
	select {
	case <-r.done:
		t.Fatalf("%s: the reader was answered: %+v %+v %v", when, r.entry, r.meta, r.err)
	default:
	}
}

func (r *reading) is(t *testing.T, value string, after time.Duration) {
	t.Helper()
	<-r.done
	if r.err != nil || r.entry == nil || string(r.entry.Value) != value {
		t.Fatalf("got %+v, %v, want the value %q", r.entry, r.err, value)
	}
	if r.after != after {
		t.Errorf("answered after %v, want %v", r.after, after)
	}
	if r.meta.Index != r.entry.ModifyIndex {
		t.Errorf("the index is %d, and the entry's %d", r.meta.Index, r.entry.ModifyIndex)
	}
}

// now reads a key without blocking.
func now(t *testing.T, b *Store, key string) (*kv.Entry, mvcc.Meta) {
	t.Helper()
	e, meta, err := readKey(t.Context(), b, mvcc.ReadOptions{}, &kv.Get{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	return e, meta
}

func TestWaitingReaderIsWokenByItsOwnChangeOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		_, meta := now(t, b, "a")
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		r.waits(t, "before any change")
		set(t, b, "ab", "1")
		set(t, b, "b", "1")
		set(t, b, "a", "1") // writing the same value must not wake the reader
		r.waits(t, "after changes of others")
		set(t, b, "a", "2")
		r.is(t, "2", 0)
	})
}

// A server whose state differs from the other servers' serves no reads, not even blocking queries
// that began before the difference was found.
func TestWaitingReaderIsNotAnsweredFromAStateThatDiffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "k", "1")
		index := b.Machine.View().Index
		for _, mode := range []mvcc.Mode{mvcc.Default, mvcc.Stale} {
			r := read(t.Context(), b, mvcc.ReadOptions{Mode: mode, Index: index, Wait: time.Minute}, "k")
			r.waits(t, "before the check")
			defer func() {
				if <-r.done; mvcc.CodeOf(r.err) != mvcc.NotReady {
					t.Errorf("the reader in mode %v was answered: %+v %v", mode, r.entry, r.err)
				}
			}()
		}
		if _, err := b.Apply(t.Context(), mvcc.WriteOptions{}, &state.CheckHash{Index: index, Hash: mvcc.Hash{Lo: 1}}); err != nil {
			t.Fatal(err)
		}
		set(t, b, "k", "2")
	})
}

func TestWaitingReaderIsAnsweredAtTheLatestWhenItsTimeIsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		_, meta := now(t, b, "a")
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		r.is(t, "1", time.Minute)
		if r.meta.Index != meta.Index {
			t.Errorf("the index is %d, want %d", r.meta.Index, meta.Index)
		}
	})
}

func TestWaitingForAnIndexOfTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		_, meta := now(t, b, "a")
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index + 1, Wait: time.Minute}, "a")
		set(t, b, "a", "2") // this write gets the reader's index, which does not end the wait
		r.waits(t, "after the change with the index itself")
		set(t, b, "a", "3")
		r.is(t, "3", 0)

		r = read(t.Context(), b, mvcc.ReadOptions{Index: 1 << 40, Wait: time.Minute}, "a")
		r.is(t, "3", time.Minute)
	})
}

func TestWaitingForAMissingKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "other", "1")
		_, meta := now(t, b, "miss")
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "miss")
		for _, neighbour := range []string{"m", "mis", "missing", "misses", "n"} {
			set(t, b, neighbour, "1")
		}
		if _, err := apply(t.Context(), b, &kv.Delete{Key: "missing"}); err != nil {
			t.Fatal(err)
		}
		r.waits(t, "after changes of neighbours")
		set(t, b, "miss", "here")
		r.is(t, "here", 0)
	})
}

func TestWaitingReaderSeesTheEndOfItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		_, meta := now(t, b, "a")
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		if _, err := apply(t.Context(), b, &kv.Delete{Key: "a"}); err != nil {
			t.Fatal(err)
		}
		<-r.done
		if r.entry != nil || r.err != nil || r.meta.Index <= meta.Index {
			t.Errorf("got %+v %+v %v, want nothing at a later index than %d", r.entry, r.meta, r.err, meta.Index)
		}
	})
}

func TestRestoreWakesWaitingReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		var before bytes.Buffer
		if err := state.WriteSnapshot(&before, b.Machine.View()); err != nil {
			t.Fatal(err)
		}
		_, meta := now(t, b, "a")
		set(t, b, "a", "2")
		var after bytes.Buffer
		if err := state.WriteSnapshot(&after, b.Machine.View()); err != nil {
			t.Fatal(err)
		}
		restore := func(snapshot *bytes.Buffer) {
			if err := b.Machine.Restore(io.NopCloser(snapshot)); err != nil {
				t.Fatal(err)
			}
		}
		lower := *bytes.NewBuffer(bytes.Clone(before.Bytes()))
		restore(&before)
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		again := bytes.Buffer{}
		if err := state.WriteSnapshot(&again, b.Machine.View()); err != nil {
			t.Fatal(err)
		}
		// A restore must end the blocking query even if the index stays the same, because the same
		// index can stand for other data afterwards.
		restore(&again)
		r.is(t, "1", 0)
		r = read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		restore(&after)
		r.is(t, "2", 0)
		// A restore must also end the blocking query if the restored indexes are lower than the
		// index that the reader waits for.
		_, meta = now(t, b, "a")
		r = read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		restore(&lower)
		r.is(t, "1", 0)
	})
}

// A blocking query's response describes the leader as of the time of the response, not of the
// request.
func TestWokenReaderLearnsThatTheLeaderWent(t *testing.T) {
	for _, mode := range []mvcc.Mode{mvcc.Default, mvcc.Stale} {
		synctest.Test(t, func(t *testing.T) {
			b := newLeader(t)
			set(t, b, "a", "1")
			_, meta := now(t, b, "a")
			r := read(t.Context(), b, mvcc.ReadOptions{Mode: mode, Index: meta.Index, Wait: time.Minute}, "a")
			set(t, b, "a", "2")
			r.is(t, "2", 0)
			if !r.meta.KnownLeader || r.meta.LastContact != 0 {
				t.Errorf("while it leads: %+v", r.meta)
			}
			r = read(t.Context(), b, mvcc.ReadOptions{Mode: mode, Index: r.meta.Index, Wait: time.Hour}, "a")
			depose(t, b)
			time.Sleep(time.Second) // in virtual time; the last contact with the leader ages
			r.waits(t, "without a leader")
			// Apply an entry after the leader is gone, as can happen if it was committed before.
			// That wakes the query.
			data, err := state.Encode(&kv.Set{Key: "a", Value: []byte("3")}, 1, mvcc.Origin{})
			if err != nil {
				t.Fatal(err)
			}
			b.Machine.Apply(&raft.Log{Index: b.Machine.View().Index + 1, Term: 1, Type: raft.LogCommand, Data: data})
			r.is(t, "3", testHold+time.Second)
			if r.meta.KnownLeader || r.meta.LastContact < time.Second || r.meta.Mode != mode {
				t.Errorf("after the leader went: %+v", r.meta)
			}
		})
	}
}

func TestWaitingReaderEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		_, meta := now(t, b, "a")
		ctx, cancel := context.WithCancel(t.Context())
		r := read(ctx, b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		cancel()
		<-r.done
		if !errors.Is(r.err, context.Canceled) {
			t.Errorf("got %v, want the context's error", r.err)
		}
	})
}

// A server that has never learned which entries are committed must not respond as if the state were
// empty.
func TestServerThatHasNotCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		depose(t, b)
		b.caughtUp.Store(false)
		r := read(t.Context(), b, mvcc.ReadOptions{Mode: mvcc.Stale}, "a")
		<-r.done
		if mvcc.CodeOf(r.err) != mvcc.NoLeader || r.after != testHold {
			t.Errorf("got %v after %v", r.err, r.after)
		}
	})
}

// answering is a fake leader that responds to requests for its commit index by calling the
// function.
type answering func(ctx context.Context) (uint64, error)

func (a answering) Committed(ctx context.Context, _ string, _ bool) (uint64, error) { return a(ctx) }
func (a answering) ApplyAt(context.Context, string, mvcc.WriteOptions, []byte) (state.Result, error) {
	return state.Result{}, errors.New("the test has no answer to a command")
}

// A follower that cannot serve a read in time reports why: it lags, the leader is not ready, or the
// leader does not respond.
func TestReadsOfAFollowerThatCannotAnswer(t *testing.T) {
	for _, c := range []struct {
		name   string
		answer answering
		code   mvcc.Code
		text   string
	}{
		{"it lags", func(context.Context) (uint64, error) { return 1 << 20, nil }, mvcc.NotReady,
			"Not ready to serve consistent reads: this server has not caught up: the commit index is 1048576"},
		{"the leader is not ready", func(context.Context) (uint64, error) {
			return 0, &mvcc.Error{Code: mvcc.NotReady, Text: textNotReady}
		}, mvcc.NotReady, textNotReady},
		{"the leader is silent", func(ctx context.Context) (uint64, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		}, mvcc.NoLeader, "No cluster leader"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				follower, stop := newFollower(t, c.answer)
				defer stop()
				for _, mode := range []mvcc.Mode{mvcc.Default, mvcc.Consistent, mvcc.Stale} { // every mode must fail, because the server has never caught up
					r := read(t.Context(), follower, mvcc.ReadOptions{Mode: mode}, "a")
					<-r.done
					if mvcc.CodeOf(r.err) != c.code || !strings.HasPrefix(r.err.Error(), c.text) || r.after != testHold {
						t.Errorf("in mode %v: %v after %v", mode, r.err, r.after)
					}
				}
			})
		})
	}
}

func TestReadsWithoutALeader(t *testing.T) {
	for _, c := range []struct {
		name    string
		options mvcc.ReadOptions
		code    mvcc.Code
		after   time.Duration
	}{
		{"default", mvcc.ReadOptions{}, mvcc.NoLeader, testHold},
		{"consistent", mvcc.ReadOptions{Mode: mvcc.Consistent}, mvcc.NoLeader, testHold},
		{"stale", mvcc.ReadOptions{Mode: mvcc.Stale}, 0, 0},
		{"stale within its bound", mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: time.Hour}, 0, 0},
		{"stale beyond its bound", mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: time.Millisecond}, mvcc.NoLeader, testHold},
		{"waiting", mvcc.ReadOptions{Index: 1 << 40, Wait: time.Minute}, mvcc.NoLeader, testHold},
		{"stale and waiting", mvcc.ReadOptions{Mode: mvcc.Stale, Index: 1 << 40, Wait: time.Minute}, 0, time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newLeader(t)
				set(t, b, "a", "1")
				depose(t, b)
				time.Sleep(time.Second) // in virtual time; the last contact with the leader ages
				r := read(t.Context(), b, c.options, "a")
				<-r.done
				if mvcc.CodeOf(r.err) != c.code {
					t.Fatalf("got %v, want the code %d", r.err, c.code)
				}
				if r.after != c.after {
					t.Errorf("answered after %v, want %v", r.after, c.after)
				}
				if c.code != 0 {
					return
				}
				if r.entry == nil || r.meta.KnownLeader || r.meta.LastContact < time.Second || r.meta.Mode != mvcc.Stale {
					t.Errorf("got %+v with %+v", r.entry, r.meta)
				}
			})
		})
	}
}

func TestLeadershipLostWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		set(t, b, "a", "1")
		_, meta := now(t, b, "a")
		r := read(t.Context(), b, mvcc.ReadOptions{Index: meta.Index, Wait: time.Minute}, "a")
		depose(t, b)
		<-r.done
		if mvcc.CodeOf(r.err) != mvcc.NoLeader || r.after != time.Minute {
			t.Errorf("got %v after %v", r.err, r.after)
		}
	})
}

func TestWritesWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newStore(t)
		began := time.Now()
		_, err := apply(t.Context(), b, &kv.Set{Key: "a"})
		if mvcc.CodeOf(err) != mvcc.NoLeader || time.Since(began) != testHold {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := apply(ctx, b, &kv.Set{Key: "a"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a context that ends first: %v", err)
		}
	})
}

func TestALeaderWithinTheHoldTimeAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newStore(t)
		r := read(t.Context(), b, mvcc.ReadOptions{}, "a")
		r.waits(t, "without a leader")
		if _, err := b.Node.Bootstrap(); err != nil {
			t.Fatal(err)
		}
		<-r.done
		if r.err != nil || !r.meta.KnownLeader {
			t.Errorf("got %+v, %v", r.meta, r.err)
		}
	})
}

func TestModesOfALeader(t *testing.T) {
	for _, c := range []struct {
		name    string
		options mvcc.ReadOptions
		want    mvcc.Mode
	}{
		{"default", mvcc.ReadOptions{}, mvcc.Default},
		{"consistent", mvcc.ReadOptions{Mode: mvcc.Consistent}, mvcc.Consistent},
		{"stale", mvcc.ReadOptions{Mode: mvcc.Stale}, mvcc.Stale},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newLeader(t)
				set(t, b, "a", "1")
				e, meta, err := readKey(t.Context(), b, c.options, &kv.Get{Key: "a"})
				if err != nil || e == nil {
					t.Fatalf("got %+v, %v", e, err)
				}
				want := mvcc.Meta{Index: e.ModifyIndex, KnownLeader: true, Mode: c.want, Generation: mvcc.Generation{Known: true}}
				if meta.Epoch = 0; meta != want {
					t.Errorf("got %+v, want %+v", meta, want)
				}
			})
		})
	}
}

func TestAfterTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		if err := b.Node.Stop(); err != nil {
			t.Fatal(err)
		}
		if _, err := apply(t.Context(), b, &kv.Set{Key: "a"}); mvcc.CodeOf(err) != mvcc.ShuttingDown {
			t.Errorf("a write: %v", err)
		}
		if _, _, err := readKey(t.Context(), b, mvcc.ReadOptions{}, &kv.Get{Key: "a"}); mvcc.CodeOf(err) != mvcc.ShuttingDown {
			t.Errorf("a read: %v", err)
		}
	})
}

func TestOriginStandsInTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		from := mvcc.Origin{Node: "n1", Address: "192.0.2.1:5", Endpoint: "PUT /v1/kv/"}
		start := b.Machine.View().Index
		if _, err := b.Apply(t.Context(), mvcc.WriteOptions{Origin: from}, &kv.Set{Key: "a"}); err != nil {
			t.Fatal(err)
		}
		records, err := b.Machine.History().Since(start)
		if err != nil || len(records) != 1 || records[0].Origin != from {
			t.Errorf("got %+v, %v", records, err)
		}
	})
}

func TestTooLargeCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		if _, err := apply(t.Context(), b, &kv.Set{Key: "a", Value: make([]byte, consensus.MaxCommandBytes)}); mvcc.CodeOf(err) != mvcc.TooLarge {
			t.Errorf("a command above the limit: %v", err)
		}
	})
}
