package consensus

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/sys/errno"
	"github.com/muster-sd/muster/internal/testenv"
)

// disk wraps a node's stores, and makes their writes fail or hang on demand.
type disk struct {
	mu          sync.Mutex
	log, stable error         // the errors that writes to each store return, or nil
	hang        chan struct{} // if not nil, writes block until it is closed
	tries       int           // the number of attempted writes
}

// faults returns the hooks that route a node's writes through d.
func (d *disk) faults() faults {
	return faults{
		log:    func(s raft.LogStore) raft.LogStore { return &diskLog{s, d} },
		stable: func(s raft.StableStore) raft.StableStore { return &diskStable{s, d} },
	}
}

func (d *disk) fail(log, stable error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log, d.stable = log, stable
}

// block makes all writes hang until release is called.
func (d *disk) block() (release func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	hang := make(chan struct{})
	d.hang = hang
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.hang = nil
		close(hang)
	}
}

func (d *disk) write(why *error) error {
	d.mu.Lock()
	d.tries++
	hang := d.hang
	d.mu.Unlock()
	if hang != nil {
		<-hang
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return *why
}

type diskLog struct {
	raft.LogStore
	disk *disk
}

func (l *diskLog) StoreLogs(logs []*raft.Log) error {
	if err := l.disk.write(&l.disk.log); err != nil {
		return err
	}
	return l.LogStore.StoreLogs(logs)
}

type diskStable struct {
	raft.StableStore
	disk *disk
}

func (s *diskStable) Set(key, value []byte) error {
	if err := s.disk.write(&s.disk.stable); err != nil {
		return err
	}
	return s.StableStore.Set(key, value)
}

func (s *diskStable) SetUint64(key []byte, value uint64) error {
	if err := s.disk.write(&s.disk.stable); err != nil {
		return err
	}
	return s.StableStore.SetUint64(key, value)
}

// on returns the configuration of a single node whose writes go through d.
func on(d *disk, dir string, machine *counter) Config {
	cfg := alone(dir, machine)
	cfg.Multiplier, cfg.faults = 1, d.faults()
	return cfg
}

// waitLeader waits for a leader for 7 s, the default of rpc_hold_timeout.
func waitLeader(n *Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), 7*time.Second)
	defer cancel()
	return n.WaitLeader(ctx)
}

// isFault checks that err matches kind, wraps a Fault, and contains all the given words.
func isFault(t *testing.T, what string, err, kind error, words ...string) {
	t.Helper()
	if _, ok := errors.AsType[*Fault](err); !errors.Is(err, kind) || !ok {
		t.Errorf("%s: %v, want %q and a fault", what, err, kind)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%s: %v, want it to say %q", what, err, word)
		}
	}
}

// A single server whose stores fail keeps running, reports the fault, and becomes leader again by
// itself when the stores recover.
func TestStoreFails(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	full := errno.DiskFull
	for _, c := range []struct {
		name        string
		log, stable error
		call        string // the store call that the fault must finally name
	}{
		{"the log", full, nil, "storing entr"},
		{"term and vote too", full, full, "storing CurrentTerm"},
	} {
		where(t, func(t *testing.T, dir string) {
			t.Run(c.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d, machine := new(disk), new(counter)
					n := open(t, on(d, dir, machine))
					defer stop(t, n)
					bootstrap(t, n)
					apply(t, n, 3)
					d.fail(c.log, c.stable)
					_, err := n.Apply(t.Context(), number(1000), ApplyOptions{})
					isFault(t, "Apply", err, ErrStore, full.Error())
					if !errors.Is(err, ErrUncertain) {
						t.Errorf("Apply: %v, want it to be uncertain", err)
					}
					for range 5 {
						isFault(t, "WaitLeader", waitLeader(n), ErrNoLeader, c.call, full.Error())
						if n.Leading() {
							t.Error("leads")
						}
					}
					_, err = n.Apply(t.Context(), number(2000), ApplyOptions{})
					isFault(t, "Apply while it does not lead", err, ErrNotLeader, full.Error())
					if sum, count := machine.state(); sum != 6 || count != 3 {
						t.Errorf("the state is %d of %d numbers", sum, count)
					}
					d.fail(nil, nil)
					if err := waitLeader(n); err != nil {
						t.Fatal(err)
					}
					apply(t, n, 3)
					if sum, count := machine.state(); sum != 12 || count != 6 {
						t.Errorf("the state is %d of %d numbers", sum, count)
					}
					if fault := n.Fault(); fault != nil {
						t.Errorf("the fault is still %v", fault)
					}
				})
			})
		})
	}
}

// A node that is told to stop while it cannot store its vote does stop.
func TestStopWhileVoteCannotBeStored(t *testing.T) {
	t.Parallel()
	where(t, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			d := new(disk)
			n := open(t, on(d, dir, new(counter)))
			bootstrap(t, n)
			apply(t, n, 3)
			d.fail(syscall.EIO, syscall.EIO)
			_, _ = n.Apply(t.Context(), number(1000), ApplyOptions{})
			isFault(t, "WaitLeader", waitLeader(n), ErrNoLeader, "storing CurrentTerm")
			start := time.Now()
			stop(t, n)
			if took := time.Since(start); took > storeRetry {
				t.Errorf("Stop took %v", took)
			}
			if dir == "" {
				return
			}
			machine := new(counter)
			n = open(t, on(new(disk), dir, machine))
			defer stop(t, n)
			await(t, n)
			if sum, count := machine.state(); sum != 6 || count != 3 {
				t.Errorf("after the restart: %d of %d numbers", sum, count)
			}
		})
	})
}

// A server can start while all writes to its stores fail, and becomes the leader once they succeed.
func TestStartWhileStoresFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "raft")
		d, machine := new(disk), new(counter)
		n := open(t, on(d, dir, new(counter)))
		bootstrap(t, n)
		apply(t, n, 3)
		stop(t, n)
		d.fail(errno.DiskFull, errno.DiskFull)
		n = open(t, on(d, dir, machine))
		defer stop(t, n)
		isFault(t, "WaitLeader", waitLeader(n), ErrNoLeader, "storing CurrentTerm", dir)
		d.fail(nil, nil)
		if err := waitLeader(n); err != nil {
			t.Fatal(err)
		}
		if sum, count := machine.state(); sum != 6 || count != 3 {
			t.Errorf("the state is %d of %d numbers", sum, count)
		}
	})
}

// terms counts how many calls of a WhileLeader function have begun and ended.
type terms struct {
	mu           sync.Mutex
	began, ended int
}

func (r *terms) count() (began, ended int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.began, r.ended
}

func (r *terms) over(ctx context.Context) error {
	r.mu.Lock()
	r.began++
	r.mu.Unlock()
	<-ctx.Done()
	r.mu.Lock()
	r.ended++
	r.mu.Unlock()
	return nil
}

// outcomeOf holds the error and the duration of a call.
type outcomeOf struct {
	err  error
	took time.Duration
}

// begin runs call in a goroutine, and returns a channel for its result.
func begin(call func() error) <-chan outcomeOf {
	done := make(chan outcomeOf, 1)
	start := time.Now()
	go func() {
		err := call()
		done <- outcomeOf{err, time.Since(start)}
	}()
	return done
}

// A server whose disk hangs stops leading, fails requests within the documented timeouts, and leads
// again when the disk recovers.
func TestDiskHangs(t *testing.T) {
	t.Parallel()
	where(t, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			d, machine := new(disk), new(counter)
			n := open(t, on(d, dir, machine))
			defer stop(t, n)
			bootstrap(t, n)
			apply(t, n, 3)
			var r terms
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() { _ = n.WhileLeader(ctx, r.over) }()
			release := d.block()
			write := begin(func() error { _, err := n.Apply(t.Context(), number(1000), ApplyOptions{}); return err })
			synctest.Wait()
			queued := begin(func() error { _, err := n.Apply(t.Context(), number(2000), ApplyOptions{}); return err })
			read := begin(func() error { return n.Verify(t.Context()) })

			time.Sleep(HangLimit - time.Millisecond) // in virtual time
			synctest.Wait()
			if began, ended := r.count(); !n.Leading() || n.Fault() != nil || began != 1 || ended != 0 {
				t.Errorf("before the limit: leading %v, fault %v, %d terms, %d ended", n.Leading(), n.Fault(), began, ended)
			}
			time.Sleep(time.Millisecond)
			synctest.Wait()
			if began, ended := r.count(); n.Leading() || n.Fault() == nil || began != 1 || ended != 1 {
				t.Errorf("at the limit: leading %v, fault %v, %d terms, %d ended", n.Leading(), n.Fault(), began, ended)
			}
			if id, ok := n.Leader(); ok || n.LastContact() < HangLimit {
				t.Errorf("the leader is %q, heard of %v ago", id, n.LastContact())
			}
			isFault(t, "Verify", n.Verify(t.Context()), ErrNotLeader, "the disk is unresponsive", "storing entry 7")
			_, err := n.Apply(t.Context(), number(4000), ApplyOptions{})
			isFault(t, "Apply", err, ErrNotLeader, "the disk is unresponsive")
			isFault(t, "WaitLeader", waitLeader(n), ErrNoLeader, "storing entry 7", "has not returned for 9s")

			if o := <-queued; !errors.Is(o.err, ErrBusy) || o.took != QueueTimeout {
				t.Errorf("a write that Raft did not take: %v after %v", o.err, o.took)
			}
			// Confirming leadership needs no disk, and a single server is its own quorum.
			if o := <-read; o.err != nil || o.took != 0 {
				t.Errorf("a consistent read before the limit: %v after %v", o.err, o.took)
			}
			o := <-write
			isFault(t, "a write under way", o.err, ErrTimeout, "the disk is unresponsive")
			if o.took != ApplyTimeout || !errors.Is(o.err, ErrUncertain) {
				t.Errorf("a write ended after %v: %v", o.took, o.err)
			}
			if sum, count := machine.state(); sum != 6 || count != 3 {
				t.Errorf("while it hangs, the state is %d of %d numbers", sum, count)
			}

			release()
			synctest.Wait()
			if began, ended := r.count(); !n.Leading() || n.Fault() != nil || began != 2 || ended != 1 {
				t.Errorf("when the disk answers: leading %v, fault %v, %d terms, %d ended", n.Leading(), n.Fault(), began, ended)
			}
			apply(t, n, 1)
			if sum, count := machine.state(); sum != 1007 || count != 5 {
				t.Errorf("at last, the state is %d of %d numbers", sum, count)
			}
		})
	})
}

// A disk that is repeatedly slow, but stays below HangLimit, does not count as hung.
func TestSlowDiskDoesNotHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(disk)
		n := open(t, on(d, "", new(counter)))
		defer stop(t, n)
		bootstrap(t, n)
		for range 20 {
			release := d.block()
			write := begin(func() error { _, err := n.Apply(t.Context(), number(1), ApplyOptions{}); return err })
			time.Sleep(HangLimit * 3 / 4) // in virtual time
			synctest.Wait()
			if !n.Leading() || n.Fault() != nil {
				t.Fatalf("leading %v, fault %v", n.Leading(), n.Fault())
			}
			release()
			if o := <-write; o.err != nil {
				t.Fatal(o.err)
			}
		}
	})
}

// If the leader's disk hangs, the leader stops leading, and the two other servers continue without
// it.
func TestLeaderWithHungDiskIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := new(disk)
		net := memnet.New(1, 0)
		nodes := make([]*Node, 3)
		for i, id := range []string{"a", "b", "c"} {
			cfg := on(new(disk), "", new(counter))
			if i == 0 {
				cfg.faults = d.faults()
			}
			cfg.ID, cfg.Stream = id, net.Peer(id)
			nodes[i] = open(t, cfg)
			defer stop(t, nodes[i])
		}
		bootstrap(t, nodes[0])
		for _, id := range []string{"b", "c"} {
			admit(t, nodes[int(id[0]-'a')])
			if err := nodes[0].AddVoter(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		apply(t, nodes[0], 3)
		release := d.block()
		write := begin(func() error { _, err := nodes[0].Apply(t.Context(), number(1000), ApplyOptions{}); return err })
		time.Sleep(HangLimit + 10*BaseTimeout) // in virtual time
		synctest.Wait()
		var leader *Node
		for _, n := range nodes {
			if n.Leading() {
				leader = n
			}
		}
		if leader == nil || leader == nodes[0] {
			t.Fatal("no other server leads")
		}
		if _, err := leader.Apply(t.Context(), number(7), ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
		release()
		if o := <-write; !errors.Is(o.err, ErrUncertain) {
			t.Errorf("the write on the old leader: %v", o.err)
		}
		time.Sleep(10 * BaseTimeout)
		synctest.Wait()
		if id, _ := nodes[0].Leader(); nodes[0].Leading() || id != leader.cfg.ID {
			t.Errorf("the old leader: leading %v, and knows %q to lead, not %q", nodes[0].Leading(), id, leader.cfg.ID)
		}
	})
}

// While free space is too low, writes are rejected and all other operations keep working.
func TestTooLittleSpace(t *testing.T) {
	t.Parallel()
	var free atomic.Int64
	free.Store(1000 * mebi)
	dir := filepath.Join(t.TempDir(), "raft")
	machine := new(counter)
	cfg := alone(dir, machine)
	cfg.faults.space = func(string) (storage.Space, error) {
		return storage.Space{Free: free.Load(), Total: 10_000 * mebi}, nil
	}
	n := open(t, cfg)
	bootstrap(t, n)
	apply(t, n, 3)
	free.Store(63 * mebi)
	remeasure(n)
	for range 3 {
		_, err := n.Apply(t.Context(), number(1000), ApplyOptions{})
		if !errors.Is(err, ErrFull) || errors.Is(err, ErrUncertain) || !strings.Contains(err.Error(), dir+" has 63 MiB free") {
			t.Errorf("Apply: %v", err)
		}
	}
	if err := n.AddVoter(t.Context(), "b"); !errors.Is(err, ErrFull) {
		t.Errorf("AddVoter: %v", err)
	}
	if err := n.Verify(t.Context()); err != nil || !n.Leading() || n.Fault() != nil {
		t.Errorf("Verify: %v, leading %v, fault %v", err, n.Leading(), n.Fault())
	}
	if err := n.TakeSnapshot(context.Background()); err != nil {
		t.Errorf("Snapshot: %v", err)
	}
	stop(t, n)

	cfg.FSM, cfg.Stream = machine, memnet.New(1, 0).Peer("a")
	n = open(t, cfg)
	await(t, n)
	if sum, count := machine.state(); sum != 6 || count != 3 {
		t.Errorf("after the restart: %d of %d numbers", sum, count)
	}
	if _, err := n.Apply(t.Context(), number(1000), ApplyOptions{}); !errors.Is(err, ErrFull) {
		t.Errorf("Apply after the restart: %v", err)
	}
	free.Store(1000 * mebi)
	apply(t, n, 1)
}

// remeasure exhausts the cached free space, so that the next write measures it again.
func remeasure(n *Node) { _ = n.stores.disk.Admit(math.MaxInt32, math.MaxInt32) }
