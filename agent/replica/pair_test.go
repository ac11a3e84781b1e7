package replica

import (
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
)

// pipes connect the nodes of a test in memory, by their IDs.
type pipes struct {
	ports map[string]*pipePort
}

type pipePort struct {
	pipes  *pipes
	in     chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func (p *pipes) port(id string) *pipePort {
	port := &pipePort{pipes: p, in: make(chan net.Conn), closed: make(chan struct{})}
	p.ports[id] = port
	return port
}

func (p *pipePort) Accept() (net.Conn, error) {
	select {
	case c := <-p.in:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipePort) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipePort) Dial(id string, timeout time.Duration) (net.Conn, error) {
	to := p.pipes.ports[id]
	if to == nil {
		return nil, errors.New("nobody is " + id)
	}
	near, far := net.Pipe()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case to.in <- far:
		return near, nil
	case <-to.closed:
		return nil, net.ErrClosed
	case <-timer.C:
		return nil, errors.New("nobody answers at " + id)
	}
}

// newFollower is the store of a server that follows a leader, which answers its questions
// as the test says; stop is called before the bubble ends.
func newFollower(t *testing.T, leader Leader) (follower *Store, stop func()) {
	t.Helper()
	_, follower, stop = newPair(t, leader, 1)
	return follower, stop
}

// newPair is like newFollower with a Raft multiplier, and also returns the leader's store.
func newPair(t *testing.T, leader Leader, multiplier int) (first, follower *Store, stop func()) {
	t.Helper()
	dropMetrics(t)
	net := &pipes{ports: map[string]*pipePort{}}
	var both []*Store
	for _, id := range []string{"a", "b"} {
		machine := state.NewMachine()
		node, err := consensus.Open(consensus.Config{ID: id, FSM: machine, Stream: net.port(id), Multiplier: multiplier})
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, New(Config{ID: id, Machine: machine, Node: node, Leader: leader, Hold: testHold, Now: time.Now}))
	}
	if _, err := both[0].Node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := both[0].Node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := both[0].Node.AddNonvoter(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	if err := both[1].Node.WaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	return both[0], both[1], func() {
		for _, s := range both {
			if err := s.Node.Stop(); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Minute) // of the test's own time: until what was under way has ended
		synctest.Wait()
	}
}
