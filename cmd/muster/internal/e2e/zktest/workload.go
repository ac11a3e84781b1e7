package zktest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The paths of the znodes that a workload uses.
const (
	registerPath = "/register"
	logPath      = "/log"
	lockPath     = "/lock"
)

// Workload is a group of clients that record what they observe. Some clients read and write one
// znode, called the register, and the others compete for a lock.
type Workload struct {
	addresses []string
	maxPause  time.Duration
	began     time.Time
	ctx       context.Context
	cancel    context.CancelCauseFunc // stops all clients; the cause is a client's violation, if any
	clients   sync.WaitGroup

	mu       sync.Mutex
	history  history
	writes   map[string]int // number of acknowledged writes, by server address
	holder   string         // see LockHolder
	pinnedTo string
}

// StartWorkload starts two register clients and one lock client for each address, which wait for up to maxPause
// between two steps. The servers must allow session timeouts from [LockTimeout] to one minute.
func StartWorkload(addresses []string, maxPause time.Duration) (*Workload, error) {
	// Create all nodes in one multi request. It is atomic, so the caller can safely retry after an
	// unknown outcome.
	nodes := []Request{NewNode(registerPath, Persistent, []byte("initial")), NewNode(logPath, Persistent, nil), logEntry("initial")}
	if _, err := once(addresses[0], Request{Op: Multi, Ops: nodes}); err != nil {
		return nil, err
	}
	w := &Workload{addresses: addresses, maxPause: maxPause, began: time.Now(), writes: map[string]int{}}
	w.ctx, w.cancel = context.WithCancelCause(context.Background())
	for i := range 2 * len(addresses) {
		client := &registerClient{workload: w, id: i, session: Session{Timeout: longTimeout}}
		w.clients.Go(client.run)
	}
	for _, address := range addresses {
		w.clients.Go(func() { w.contend(address) })
	}
	return w, nil
}

// once sends requests in a new session, as [Conn.Do] does. It then closes the connection, and
// leaves the session to expire.
func once(address string, requests ...Request) (Reply, error) {
	conn, err := Dial(address, Session{Timeout: longTimeout}, longTimeout)
	if err != nil {
		return Reply{}, err
	}
	defer conn.Close()
	return conn.Do(requests...)
}

func logEntry(value string) Request { return NewNode(logPath+"/"+value+"@", Sequential, nil) }

func (w *Workload) now() time.Duration { return time.Since(w.began) }

// pause waits for a random time and reports whether the workload is still running.
func (w *Workload) pause() bool {
	select {
	case <-w.ctx.Done():
	case <-time.After(rand.N(w.maxPause)):
	}
	return w.ctx.Err() == nil
}

// Writes returns the number of writes that were acknowledged at an address.
func (w *Workload) Writes(address string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writes[address]
}

// Err returns the violation that stopped the workload, if any.
func (w *Workload) Err() error {
	if err := context.Cause(w.ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// Stop ends the clients and waits for them.
func (w *Workload) Stop() {
	w.cancel(nil)
	w.clients.Wait()
}

// ReadLog returns the values of all writes to the register in the order in which they were applied,
// as the server at address reports them.
func ReadLog(address string) ([]string, error) {
	reply, err := once(address, Request{Op: Sync, Path: logPath}, Request{Op: GetChildren, Path: logPath})
	if err != nil {
		return nil, err
	}
	log := make([]string, len(reply.Names))
	for _, name := range reply.Names {
		value, suffix, _ := strings.Cut(name, "@")
		i, err := strconv.Atoi(suffix)
		if err != nil || i < 0 || i >= len(log) || log[i] != "" {
			return nil, fmt.Errorf("%q does not fit into a sequence of %d nodes", name, len(log))
		}
		log[i] = value
	}
	return log, nil
}

// Check verifies the history of a stopped workload against a result of [ReadLog].
func (w *Workload) Check(log []string) error {
	w.history.log = log
	return errors.Join(w.Err(), w.history.check())
}

// Summary describes the size of a stopped workload's history.
func (w *Workload) Summary() string {
	outcomes, events, moves := map[outcome]int{}, 0, 0
	for _, ops := range w.history.sessions {
		for i, op := range ops {
			outcomes[op.outcome]++
			events += len(op.announced)
			if i > 0 && op.connection != ops[i-1].connection {
				moves++
			}
		}
	}
	return fmt.Sprintf("operations: %v, events: %d, session moves: %d, lock acquisitions: %d", outcomes, events, moves, len(w.history.tenures))
}
