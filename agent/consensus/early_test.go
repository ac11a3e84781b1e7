package consensus

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/internal/testenv/bubble"
)

var slowHistoriesFlag = flag.Int("consensus.slow", 10, "number of histories of TestSlowDiskHistories")

// slowServer is a node whose disk takes time, and can fail, hang and lose power.
type slowServer struct {
	id       string
	dir      string
	disk     vfstest.Disk
	syncTime time.Duration
	node     atomic.Pointer[Node]
	kill     context.CancelFunc
	// These fields hold the times, in Unix nanoseconds, until which the disk hangs, its writes fail
	// and its syncs fail.
	hangs, writesFail, syncsFail atomic.Int64
	applied                      atomic.Uint64
}

// slowCluster checks that all servers apply the same commands, each at most once.
type slowCluster struct {
	t       *testing.T
	random  *rand.Rand
	net     *memnet.Network
	servers []*slowServer
	formed  atomic.Bool

	mu      sync.Mutex
	entries map[uint64]string // by index
	indexes map[uint64]uint64 // by command
	results map[uint64]error  // by command
}

func newSlowCluster(t *testing.T, dir string, seed uint64, ids []string, syncTime func(*rand.Rand) time.Duration) *slowCluster {
	c := &slowCluster{
		t: t, random: rand.New(rand.NewPCG(seed, 1)), net: memnet.New(seed, 100*time.Microsecond),
		entries: map[uint64]string{}, indexes: map[uint64]uint64{}, results: map[uint64]error{},
	}
	for _, id := range ids {
		s := &slowServer{id: id, dir: filepath.Join(dir, id), syncTime: syncTime(c.random)}
		c.start(s)
		c.servers = append(c.servers, s)
	}
	for _, s := range c.servers {
		if _, err := s.node.Load().BootstrapServers(ids); err != nil {
			t.Fatal(err)
		}
	}
	c.formed.Store(true) // the bootstrap holds a mutex, so it must not sleep
	return c
}

func remaining(until *atomic.Int64) time.Duration { return time.Until(time.Unix(0, until.Load())) }

func (c *slowCluster) start(s *slowServer) {
	alive, kill := context.WithCancel(context.Background())
	s.kill = kill
	s.syncsFail.Store(0)
	s.disk.Before = func(operation string) error {
		if alive.Err() != nil || operation == "sync" && remaining(&s.syncsFail) > 0 {
			return errDisk
		}
		return nil
	}
	cfg := alone(s.dir, new(counter))
	cfg.ID, cfg.Multiplier, cfg.Stream = s.id, 1, c.net.Peer(s.id)
	cfg.Faults = Faults{Disk: &s.disk, Apply: func(logs []*raft.Log) { c.record(s, logs) }, Log: func() error {
		if c.formed.Load() && !backoff.Sleep(alive, max(s.syncTime, remaining(&s.hangs))) || remaining(&s.writesFail) > 0 {
			return errDisk
		}
		return nil
	}}
	n, err := Open(cfg)
	if err != nil {
		c.t.Fatalf("%s does not start: %v", s.id, err)
	}
	s.node.Store(n)
}

func (c *slowCluster) record(s *slowServer, logs []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		entry := fmt.Sprintf("%d %x", l.Term, l.Data)
		if other, ok := c.entries[l.Index]; ok && other != entry {
			c.t.Errorf("%s applies %s at index %d, and another server %s", s.id, entry, l.Index, other)
		}
		c.entries[l.Index] = entry
		if s.applied.Store(l.Index); l.Type != raft.LogCommand {
			continue
		}
		command := binary.BigEndian.Uint64(l.Data)
		if other, ok := c.indexes[command]; ok && other != l.Index {
			c.t.Errorf("command %d is applied at %d and %d", command, other, l.Index)
		}
		c.indexes[command] = l.Index
	}
}

func (c *slowCluster) leader() *slowServer {
	for _, s := range c.servers {
		if s.node.Load().Leading() {
			return s
		}
	}
	return nil
}

// write sends a new command to the leader.
func (c *slowCluster) write() error {
	s := c.leader()
	if s == nil {
		return ErrNotLeader
	}
	c.mu.Lock()
	command := uint64(len(c.results) + 1)
	c.results[command] = ErrUncertain
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := s.node.Load().Apply(ctx, number(command), ApplyOptions{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.results[command] = err
	return err
}

func (c *slowCluster) await(what string, done func() bool) {
	for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			c.t.Errorf("timed out: %s", what)
			return
		}
	}
}

// crash stops the given servers at the same moment, and starts them again. Most of them also lose
// their unsynced data, as in a power cut.
func (c *slowCluster) crash(servers ...*slowServer) {
	var stopped sync.WaitGroup
	for _, s := range servers {
		c.net.Isolate(s.id)
		s.kill()
		stopped.Go(func() { _ = s.node.Load().Stop() })
	}
	stopped.Wait()
	for _, s := range servers {
		if c.random.IntN(4) > 0 {
			if err := s.disk.CutPower(c.random); err != nil {
				c.t.Fatal(err)
			}
		}
		s.applied.Store(0)
		c.net.Reconnect(s.id)
		c.start(s)
	}
}

// injectFault injects a random fault, usually at the leader and sometimes at another server.
func (c *slowCluster) injectFault(tasks *sync.WaitGroup) {
	leader, other := c.leader(), c.servers[c.random.IntN(len(c.servers))]
	victim, length := leader, time.Duration(c.random.IntN(900))*time.Millisecond
	if leader == nil || c.random.IntN(3) == 0 {
		victim = other
	}
	until, n := time.Now().Add(length).UnixNano(), victim.node.Load()
	switch c.random.IntN(9) {
	case 0:
		victim.hangs.Store(until)
	case 1:
		victim.writesFail.Store(until)
	case 2:
		victim.syncsFail.Store(until)
	case 3:
		c.crash(victim)
	case 4:
		c.crash(c.servers...)
	case 5:
		c.net.CutFor(victim.id, other.id, length)
	case 6: // one follower gets entries that the leader never stores
		for _, s := range c.servers {
			if s != other {
				c.net.CutFor(victim.id, s.id, length)
			}
		}
		victim.hangs.Store(until)
		time.Sleep(50 * time.Millisecond)
		c.crash(slices.Compact([]*slowServer{victim, other})...)
	case 7:
		tasks.Go(func() { _ = n.TransferLeadership(context.Background(), "") })
	default:
		leave := []func(context.Context, string) error{n.DemoteVoter, n.RemoveServer}[c.random.IntN(2)]
		tasks.Go(func() {
			if other != victim && leave(context.Background(), other.id) == nil {
				time.Sleep(length)
				_ = n.AddVoter(context.Background(), other.id)
			}
		})
	}
}

func (c *slowCluster) stop() {
	for _, s := range c.servers {
		s.kill()
		_ = s.node.Load().Stop()
	}
}

func TestEarlyEntryIsNotAppliedWithoutAQuorum(t *testing.T) {
	dir := bubble.TempDir(t)
	bubble.Run(t, func(t *testing.T) {
		c := newSlowCluster(t, dir, 1, three, func(*rand.Rand) time.Duration { return 5 * time.Millisecond })
		defer c.stop()
		for range 30 { // the leader learns that its disk is slow
			c.await("a write succeeds", func() bool { return c.write() == nil })
		}
		leader := c.leader()
		others := slices.DeleteFunc(slices.Clone(c.servers), func(s *slowServer) bool { return s == leader })
		committed := leader.applied.Load()
		c.await("the follower is current", func() bool { return others[0].applied.Load() == committed })

		c.net.Isolate(others[1].id)
		leader.hangs.Store(time.Now().Add(time.Second).UnixNano())
		go c.write()
		time.Sleep(50 * time.Millisecond)
		if stored, applied := others[0].node.Load().raft.LastIndex(), others[0].applied.Load(); stored != committed+1 || applied != committed {
			t.Errorf("the follower has stored entry %d and applied %d, want %d and %d", stored, applied, committed+1, committed)
		}
	})
}

func TestWriteWaitsForOneSync(t *testing.T) {
	dir := bubble.TempDir(t)
	bubble.Run(t, func(t *testing.T) {
		const syncTime, writes = 10 * time.Millisecond, 20
		c := newSlowCluster(t, dir, 1, three, func(*rand.Rand) time.Duration { return syncTime })
		defer c.stop()
		for range 5 {
			c.await("a write", func() bool { return c.write() == nil })
		}
		c.await("the pipelines", func() bool { return len(c.leader().node.Load().transport.pipelines.all()) == 2 })
		began := time.Now()
		for range writes {
			if err := c.write(); err != nil {
				t.Fatal(err)
			}
		}
		if each := time.Since(began) / writes; each < syncTime || each > syncTime*5/4 {
			t.Errorf("a write takes %v, and a sync %v", each, syncTime)
		}
	})
}

// In this test, followers receive entries that the leader fails to store. No acknowledged write may
// be lost, no refused write may take effect, and the servers must agree.
func TestSlowDiskHistories(t *testing.T) {
	first := *seedFlag
	if first == 0 {
		first = testenv.Seed(t)
	}
	unstored := 0
	for n := range uint64(*slowHistoriesFlag) {
		t.Run(fmt.Sprint("seed=", first+n), func(t *testing.T) {
			dir := bubble.TempDir(t)
			bubble.Run(t, func(t *testing.T) { unstored += slowDiskHistory(t, dir, first+n) })
		})
	}
	if t.Logf("%d commands took effect although the leader failed to store them", unstored); unstored == 0 && *slowHistoriesFlag >= 100 {
		t.Error("no entry was sent early")
	}
}

// slowDiskHistory runs one random sequence of writes and faults. It returns the number of commands
// that took effect although the leader failed to store them.
func slowDiskHistory(t *testing.T, dir string, seed uint64) (unstored int) {
	ids := three
	if seed%5 == 0 {
		ids = five
	}
	c := newSlowCluster(t, dir, seed, ids, func(r *rand.Rand) time.Duration { return time.Duration(2+r.IntN(40)) * time.Millisecond })
	defer c.stop()
	load, stopLoad := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	for i := range 3 {
		tasks.Go(func() {
			for backoff.Sleep(load, time.Duration(17+13*i)*time.Millisecond) {
				_ = c.write()
			}
		})
	}
	for i := range 5 {
		if i == 0 || c.random.IntN(3) > 0 { // the other faults overlap
			c.await("an election", func() bool { return c.leader() != nil })
		}
		time.Sleep(time.Duration(50+c.random.IntN(300)) * time.Millisecond)
		c.injectFault(&tasks)
	}
	time.Sleep(300 * time.Millisecond)
	stopLoad()
	tasks.Wait()
	for _, s := range c.servers {
		c.await("a server is a voter again", func() bool {
			leader := c.leader()
			return leader != nil && leader.node.Load().AddVoter(context.Background(), s.id) == nil
		})
	}
	c.await("a last write", func() bool { return c.write() == nil })
	c.mu.Lock()
	last := c.indexes[uint64(len(c.results))]
	c.mu.Unlock()
	for _, s := range c.servers {
		c.await(s.id+" applies it", func() bool { return s.applied.Load() >= last })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for command, err := range c.results {
		_, applied := c.indexes[command]
		if applied != (err == nil) && !errors.Is(err, ErrUncertain) {
			t.Errorf("command %d returned %v, and was applied: %t", command, err, applied)
		}
		if applied && errors.Is(err, ErrStore) {
			unstored++
		}
	}
	return unstored
}
