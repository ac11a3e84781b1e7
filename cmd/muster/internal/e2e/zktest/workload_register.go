package zktest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"time"
)

// moveTimeout is how long a client of a workload waits for a reply before it gives up its connection.
const moveTimeout = 3 * time.Second

// registerClient pipelines reads and writes of the register in one session, which must survive every fault.
type registerClient struct {
	workload   *Workload
	id         int
	session    Session
	connection int
	version    int  // the last version of the register that the client has seen
	watching   bool // the one-shot watch is set
	owns       bool // the session's ephemeral node was created
	ops        []operation
	fired      bool // the watch has fired, and no operation has recorded that yet
	announced  []string
}

func (c *registerClient) run() {
	w := c.workload
	for ; w.pause(); c.connection++ {
		err := c.visit(w.addresses[(c.id+c.connection)%len(w.addresses)])
		if errors.Is(err, errProtocol) || errors.Is(err, ErrExpired) {
			w.cancel(fmt.Errorf("session %#x after %v: %w", c.session.ID, w.now(), err))
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history.sessions = append(w.history.sessions, c.ops)
}

// visitPauses determines how long a client stays on one connection. On average, the client leaves
// once its pauses add up to half of visitPauses, whatever its request rate. Clients must keep
// moving, because tests wait for them to return to a restarted agent.
const visitPauses = 2 * time.Second

// visit uses one connection until it fails or the client abandons it with requests in flight.
func (c *registerClient) visit(address string) error {
	conn, err := Dial(address, c.session, moveTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	c.session, c.announced = conn.Session, nil
	if err := c.restore(conn); err != nil {
		return err
	}
	for c.workload.pause() {
		ops, err := c.send(conn)
		if err != nil || rand.N(visitPauses) < c.workload.maxPause {
			return err
		}
		for i := range ops {
			if err := c.complete(conn, &ops[i]); err != nil {
				return err
			}
			if ops[i].kind == write {
				c.workload.mu.Lock()
				c.workload.writes[address]++
				c.workload.mu.Unlock()
			}
		}
	}
	return nil
}

// restore sets the session's watches on a new connection and verifies that its ephemeral node still exists.
func (c *registerClient) restore(conn *Conn) error {
	watches := Request{Op: SetWatches2, Since: c.session.Zxid, Watches: [][]string{4: {logPath}}}
	if c.watching {
		watches.Watches[0] = []string{registerPath}
	}
	if err := conn.Send(watches, NewNode(fmt.Sprintf("/member-%d", c.id), Ephemeral, nil)); err != nil {
		return err
	}
	if _, err := c.receive(conn, 0); err != nil {
		return err
	}
	reply, err := c.receive(conn, nodeExists)
	if err != nil {
		return err
	}
	if c.owns && reply.Code != nodeExists {
		return fmt.Errorf("%w: a live session lost its ephemeral node", errProtocol)
	}
	c.owns = true
	return nil
}

// send pipelines random operations and returns their records.
func (c *registerClient) send(conn *Conn) ([]operation, error) {
	first := len(c.ops)
	var requests []Request
	for range 1 + rand.N(12) {
		kinds := []operationKind{write, write, conditionalWrite, localRead, syncedRead}
		op := operation{kind: kinds[rand.N(len(kinds))], outcome: unknown, connection: c.connection, sent: c.workload.now(), expected: AnyVersion}
		switch op.kind {
		case conditionalWrite:
			op.expected = c.version
		case syncedRead:
			requests = append(requests, Request{Op: Sync, Path: registerPath})
		}
		if op.writes() {
			op.value = fmt.Sprintf("%d-%d", c.id, len(c.ops))
			set := Request{Op: SetData, Path: registerPath, Data: []byte(op.value), Version: int32(op.expected)}
			requests = append(requests, Request{Op: Multi, Ops: []Request{set, logEntry(op.value)}})
		} else {
			requests = append(requests, Request{Op: GetData, Path: registerPath, Watch: true})
		}
		c.ops = append(c.ops, op)
	}
	return c.ops[first:], conn.Send(requests...)
}

// complete records the reply to an operation.
func (c *registerClient) complete(conn *Conn, op *operation) error {
	reply, err := c.receive(conn, 0)
	if err == nil && op.kind == syncedRead {
		reply, err = c.receive(conn, 0)
	}
	op.answered, op.fired, op.announced = c.workload.now(), c.fired, c.announced
	c.fired, c.announced = false, nil
	switch {
	case err != nil:
		return err
	case !op.writes():
		op.value, c.version, c.watching = string(reply.Data), int(reply.Stat.Version), true
	case len(reply.Results) == 2 && reply.Results[0].Op == SetData:
		c.version = int(reply.Results[0].Stat.Version)
	case len(reply.Results) == 2 && reply.Results[0].Code == badVersion && op.kind == conditionalWrite:
		op.outcome = refused
		return nil
	default:
		return fmt.Errorf("%w: a write returned %+v", errProtocol, reply)
	}
	op.outcome, op.version = succeeded, c.version
	return nil
}

// receive reads one reply, and records the watch events that arrived before it. A reply with the
// error code allowed counts as a success.
func (c *registerClient) receive(conn *Conn, allowed int32) (Reply, error) {
	reply, err := conn.Receive()
	c.session = conn.Session
	for _, event := range reply.Events {
		if event.Path == registerPath {
			c.fired, c.watching = true, false
		} else {
			value, _, _ := strings.Cut(path.Base(event.Path), "@")
			c.announced = append(c.announced, value)
		}
	}
	switch {
	case err != nil, reply.Code == 0, reply.Code == allowed:
		return reply, err
	case reply.Code == sessionMoved:
		// This error does not violate ZooKeeper's guarantees. A paused server can execute a
		// handshake that the client gave up on long ago, which moves the session away from the
		// current connection.
		return reply, errors.New("session moved")
	}
	return reply, fmt.Errorf("%w: %v returned error %d", errProtocol, reply.Op, reply.Code)
}
