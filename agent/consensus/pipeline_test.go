package consensus

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
)

func encodeRequest(r *raft.AppendEntriesRequest, flags uint64) []byte {
	var b bytes.Buffer
	out := wireWriter{bufio.NewWriter(&b)}
	out.request(r, flags)
	_ = out.Flush()
	return b.Bytes()
}

func readerOf(data []byte) *wireReader {
	return &wireReader{Reader: bufio.NewReader(bytes.NewReader(data))}
}

var sampleRequest = &raft.AppendEntriesRequest{
	ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a"),
	Term: 7, PrevLogEntry: 1 << 40, PrevLogTerm: 5, LeaderCommitIndex: 9,
	Entries: []*raft.Log{
		{Index: 1<<40 + 1, Term: 6, Type: raft.LogBarrier},
		{Index: 1<<40 + 2, Term: 7, Data: bytes.Repeat([]byte("data"), 2000), Extensions: []byte("tag"), AppendedAt: time.Unix(1e9, 5)},
	},
}

func TestWireRoundTrip(t *testing.T) {
	data := encodeRequest(sampleRequest, flagOneWay)
	in := readerOf(slices.Concat(data, data))
	for range 2 {
		if got, flags := in.request(); in.err != nil || flags != flagOneWay || !reflect.DeepEqual(got, sampleRequest) {
			t.Fatalf("got %+v with the flags %d: %v", got, flags, in.err)
		}
	}
	for _, size := range []int{0, 7, 60, len(data) - 1} {
		if in = readerOf(data[:size]); func() bool { in.request(); return in.err == nil }() {
			t.Errorf("%d of %d bytes are accepted", size, len(data))
		}
	}
	for _, want := range []raft.AppendEntriesResponse{{Term: 3, LastLog: 8}, {Term: 3, Success: true}, {Addr: []byte(freshMark), Success: true}} {
		for _, failure := range []error{nil, errBusy} {
			var b bytes.Buffer
			out := wireWriter{bufio.NewWriter(&b)}
			out.response(raft.RPCResponse{Response: &want, Error: failure})
			_ = out.Flush()
			if got := readerOf(b.Bytes()).response(); failure == nil && !reflect.DeepEqual(got, want) || failure != nil && got.Success {
				t.Errorf("sent %+v with the error %v, got %+v", want, failure, got)
			}
		}
	}
}

// Whatever the decoder accepts has exactly one encoding, apart from the unused bits of a type.
func FuzzWireRequest(f *testing.F) {
	f.Add(encodeRequest(&raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: []byte("x")}, {Extensions: []byte("y")}}}, 0))
	f.Add(bytes.Repeat([]byte{0xff}, 100))
	f.Fuzz(func(t *testing.T, data []byte) {
		in := readerOf(data)
		request, flags := in.request()
		if in.err != nil {
			return
		}
		encoded := encodeRequest(request, flags)
		if again, _ := readerOf(encoded).request(); !bytes.HasPrefix(data, encoded[:numberBytes]) || !reflect.DeepEqual(again, request) {
			t.Errorf("%+v has become %+v", request, again)
		}
	})
}

func TestMergeRequests(t *testing.T) {
	// request returns a request of term 2, with count entries of the given size after previous.
	request := func(previous uint64, count, size int) received {
		r := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: previous, PrevLogTerm: 2, LeaderCommitIndex: previous}
		for i := range uint64(count) {
			r.Entries = append(r.Entries, &raft.Log{Index: previous + 1 + i, Term: 2, Data: make([]byte, size)})
		}
		return received{r, 1}
	}
	otherTerm, otherEntry := request(12, 1, 1), request(12, 1, 1)
	otherTerm.request.Term, otherEntry.request.PrevLogTerm = 3, 1
	for name, next := range map[string]received{
		"a gap": request(13, 1, 1), "an overlap": request(11, 2, 1), "another term": otherTerm, "another previous entry": otherEntry,
		"too many entries": request(12, maxRequestEntries-1, 1), "too many bytes": request(12, 1, batchBytes),
	} {
		if first := request(10, 2, 1); first.merge(next) || !reflect.DeepEqual(first, request(10, 2, 1)) {
			t.Errorf("a request with %s was merged", name)
		}
	}
	got, want := request(10, 2, 1), request(10, maxRequestEntries, 1)
	want.request.LeaderCommitIndex, want.responses = 12, 2
	if !got.merge(request(12, maxRequestEntries-2, 1)) || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got.request)
	}
}

// matched returns the index of the last entry that the leader counts a follower as having.
func matched(leader, follower *member) uint64 {
	c := leader.transport.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.followers[raft.ServerID(follower.cfg.ID)].match
}

// The followers store an entry while the leader syncs it. Their responses count only after that sync,
// and only if it succeeds.
func TestResponseWaitsForTheLeadersSync(t *testing.T) {
	t.Parallel()
	for _, outcome := range []error{nil, errDisk} {
		synctest.Test(t, func(t *testing.T) {
			m, leader := trio(t)
			defer m.stop()
			follower, last := m.others(leader)[0], leader.raft.LastIndex()
			// This is what StoreLogs does. The test keeps the sync open, and the leader in office.
			p := secondPipeline(t, leader, follower)
			defer p.Close()
			p.term, p.last, p.lastTerm = leader.raft.CurrentTerm(), last, leader.raft.CurrentTerm()
			sync := &logSync{done: make(chan struct{})}
			leader.log.offer(p, []*raft.Log{{Index: last + 1, Term: p.term, Data: number(0)}}, sync)
			select {
			case <-p.Consumer():
				t.Fatal("a response has reached Raft before the leader's sync")
			case <-time.After(time.Second):
			}
			if follower.raft.LastIndex() != last+1 || matched(leader, follower) != last {
				t.Fatalf("after entry %d, the follower has %d, and the leader counts %d", last, follower.raft.LastIndex(), matched(leader, follower))
			}
			sync.stored = outcome == nil
			close(sync.done)
			if counts := (<-p.Consumer()).Response().Success; counts != sync.stored || (matched(leader, follower) > last) != sync.stored {
				t.Errorf("after a sync with the error %v, the response counts: %t", outcome, counts)
			}
		})
	}
}

// failingLog is a log store whose appends fail.
type failingLog struct{ raft.LogStore }

func (failingLog) StoreLogs([]*raft.Log) error { return errDisk }

func TestFailedSyncIsRecorded(t *testing.T) {
	for store, want := range map[raft.LogStore]bool{raft.NewInmemStore(): true, failingLog{}: false} {
		log := &earlyLog{LogStore: store, transport: new(transport)}
		if err := log.StoreLog(&raft.Log{Index: 1}); (err == nil) != want || log.latest.Load().stored != want {
			t.Errorf("after the error %v, the entry counts as stored: %t", err, log.latest.Load().stored)
		}
	}
}

// A voter that has lost its Raft state is not counted on a pipeline either.
func TestPipelineIgnoresAFreshVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		wiped := m.others(leader)[0]
		stop(t, wiped.Node)
		m.start(wiped)
		p := secondPipeline(t, leader, wiped)
		defer p.Close()
		first := new(raft.Log)
		if err := leader.log.GetLog(1, first); err != nil {
			t.Fatal(err)
		}
		request := &raft.AppendEntriesRequest{RPCHeader: leader.transport.header(), Term: leader.raft.CurrentTerm(), Entries: []*raft.Log{first}}
		if _, err := p.AppendEntries(request, nil); err != nil {
			t.Fatal(err)
		}
		if counts := (<-p.Consumer()).Response().Success; counts || wiped.raft.LastIndex() == 0 {
			t.Errorf("the server has %d entries, and its response counts: %t", wiped.raft.LastIndex(), counts)
		}
	})
}

// hookedStream lets a test delay the dials of a node, and wrap its connections.
type hookedStream struct {
	Stream
	dialed func(id string, conn net.Conn) net.Conn
}

func (s hookedStream) Dial(id string, timeout time.Duration) (net.Conn, error) {
	conn, err := s.Stream.Dial(id, timeout)
	if err != nil {
		return nil, err
	}
	return s.dialed(id, conn), nil
}

// hooked starts three nodes whose dials end with a call of dialed.
func hooked(t *testing.T, dialed func(id string, conn net.Conn) net.Conn) *members {
	m := &members{t: t, net: memnet.New(1, time.Millisecond)}
	for _, id := range three {
		one := &member{machine: new(counter), disk: new(disk)}
		one.cfg = on(one.disk, "", one.machine)
		one.cfg.ID, one.cfg.Stream = id, hookedStream{m.net.Peer(id), dialed}
		one.Node = open(t, one.cfg)
		m.all = append(m.all, one)
	}
	m.bootstrap(three)
	return m
}

// stalledConn is a socket whose peer may stop reading. It then accepts directBytes and some overhead.
type stalledConn struct {
	net.Conn
	stalled  func() bool
	buffered int
}

func (c *stalledConn) Write(data []byte) (int, error) {
	if !c.stalled() {
		return c.Conn.Write(data)
	}
	if c.buffered += len(data); c.buffered <= directBytes+512 {
		return len(data), nil
	}
	time.Sleep(transportTimeout)
	return 0, os.ErrDeadlineExceeded
}

// Raft's main loop never waits for a follower that has stopped reading.
func TestFollowerStopsReading(t *testing.T) {
	t.Parallel()
	for _, size := range []int{directBytes / 2, 4 * directBytes} {
		synctest.Test(t, func(t *testing.T) {
			var stalled atomic.Value
			m := hooked(t, func(id string, conn net.Conn) net.Conn {
				return &stalledConn{Conn: conn, stalled: func() bool { return stalled.Load() == id }}
			})
			defer m.stop()
			leader := m.pipelined()
			apply(t, leader.Node, 1)
			time.Sleep(commitPause)
			stalled.Store(m.others(leader)[0].cfg.ID)
			began := time.Now()
			for range 2 * pipelineDepth {
				if _, err := leader.Apply(t.Context(), append(number(1), make([]byte, size)...), ApplyOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("the writes of %d bytes took %v", size, took)
			}
			stalled.Store("")
			time.Sleep(transportTimeout) // closing a stalledConn does not end its write
		})
	}
}

// Raft does not wait for the dial of a pipeline, and gets new pipelines after a failure.
func TestPipelineIsDialedInTheBackground(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var dialTime atomic.Int64
		m := hooked(t, func(_ string, conn net.Conn) net.Conn { time.Sleep(time.Duration(dialTime.Load())); return conn })
		defer m.stop()
		leader := m.pipelined()
		dialTime.Store(int64(time.Second))
		for _, p := range leader.transport.pipelines.all() {
			_ = p.Close()
		}
		other, began := m.others(leader)[0], time.Now()
		if _, err := leader.transport.AppendEntriesPipeline(raft.ServerID(other.cfg.ID), idOf(other)); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) || time.Since(began) > 0 {
			t.Fatalf("got %v after %v", err, time.Since(began))
		}
		time.Sleep(spareTimeout)
		if got := len(leader.transport.pipelines.all()); got != 2 {
			t.Errorf("the leader has %d pipelines", got)
		}
	})
}

// libraryServer lets the library's transport serve incoming connections.
type libraryServer struct{ *streamLayer }

func (s libraryServer) Accept() (net.Conn, error) { return s.accept() }

// The library's own transport stands for a follower of release 0.17.
func TestFollowerWithoutPipeline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		old, gone := m.others(leader)[0], m.others(leader)[1]
		stop(t, old.Node)
		library := raft.NewNetworkTransport(libraryServer{newStreamLayer(m.net.Peer(old.cfg.ID), old.cfg.ID)}, 1, 0, io.Discard)
		defer library.Close()
		go func() {
			for {
				select {
				case call := <-library.Consumer():
					call.Respond(&raft.AppendEntriesResponse{Term: call.Command.(*raft.AppendEntriesRequest).Term, Success: true}, nil)
				case <-t.Context().Done():
					return
				}
			}
		}()
		time.Sleep(time.Second)
		stop(t, gone.Node)
		for range 20 {
			apply(t, leader.Node, 1)
			time.Sleep(commitTimeout)
			if _, err := leader.transport.AppendEntriesPipeline(raft.ServerID(old.cfg.ID), idOf(old)); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
				t.Fatalf("got %v", err)
			}
			synctest.Wait()
		}
	})
}

func TestLatePipelineOfAnOldTerm(t *testing.T) {
	var s pipelines
	old, current, other := &pipeline{id: "a", term: 1}, &pipeline{id: "a", term: 2}, &pipeline{id: "b", term: 1}
	for _, p := range []*pipeline{old, other, current, old} {
		s.add(p)
	}
	if s.remove(old); !slices.Equal(s.all(), []*pipeline{other, current}) {
		t.Errorf("got %v", s.all())
	}
}

// A follower receives a large entry once, on a link that needs longer for it than a small request may take.
func TestEntriesAreSentOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 8 << 20
		times := newSyncTimes()
		m := distant(t, 100*time.Millisecond, times.faults)
		defer m.stop()
		leader := m.pipelined()
		times.set(5 * time.Millisecond)
		far := m.others(leader)[0]
		m.net.Throttle(far.cfg.ID, 2*slowLink)
		apply(t, leader.Node, 10)
		before := m.net.Received(far.cfg.ID)
		if _, err := leader.Apply(t.Context(), append(number(1), make([]byte, size)...), ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
		last := leader.raft.LastIndex()
		m.until("the follower has the entry", time.Minute, func() bool { return far.raft.LastIndex() >= last })
		time.Sleep(time.Minute)
		if got := m.net.Received(far.cfg.ID) - before; got > size*11/10 {
			t.Errorf("the follower has received %d bytes for an entry of %d", got, size)
		}
	})
}

func TestWaitingRequestsAreGathered(t *testing.T) {
	after := func(previous uint64) received {
		return received{&raft.AppendEntriesRequest{PrevLogEntry: previous, Entries: []*raft.Log{{Index: previous + 1}}}, 1}
	}
	waiting := make(chan received, 3)
	for _, previous := range []uint64{2, 7, 8} {
		waiting <- after(previous)
	}
	got := gatherRequests(after(1), waiting)
	if len(got) != 2 || got[0].responses != 2 || got[1].responses != 2 || got[1].request.PrevLogEntry != 7 {
		t.Errorf("got %+v", got)
	}
}

// An early request continues the pipeline without a gap, and only after an entry of its own term.
func TestEarlyRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		apply(t, leader.Node, 2)
		term, last := leader.raft.CurrentTerm(), leader.raft.LastIndex()
		for name, c := range map[string]struct {
			term, last, lastTerm, first uint64
			entries                     int
		}{
			"the next entry":              {term, last, term, last + 1, 1},
			"two stored entries before":   {term, last - 2, term, last + 1, 3},
			"a pipeline of another term":  {term - 1, last, term - 1, last + 1, 0},
			"an entry of an earlier term": {term, last, term - 1, last + 1, 0},
			"an entry that has been sent": {term, last + 1, term, last + 1, 0},
			"a gap in the log":            {term, last, term, last + 2, 0},
		} {
			r := leader.log.request(&pipeline{term: c.term, last: c.last, lastTerm: c.lastTerm}, []*raft.Log{{Index: c.first, Term: term}})
			if (r == nil) != (c.entries == 0) || r != nil && (len(r.Entries) != c.entries || r.Entries[0].Index != r.PrevLogEntry+1) {
				t.Errorf("%s: got %+v, want %d entries", name, r, c.entries)
			}
		}
	})
}
