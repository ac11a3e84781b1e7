package zktest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"
)

const (
	comparedSessions = 4
	// longTimeout keeps sessions and requests alive on a busy machine.
	longTimeout = time.Minute
)

// side is one of the two systems in a comparison: the reference ZooKeeper server, or the cluster
// under test.
type side struct {
	*normalizer
	name      string
	addresses []string
	conns     [comparedSessions]*Conn
}

// exchange pipelines requests and normalizes their replies.
func (s *side) exchange(session int, requests []Request) ([]Reply, error) {
	conn := s.conns[session]
	for i := range requests {
		requests[i].Since = conn.Zxid
	}
	replies, err := conn.Pipeline(requests...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.name, err)
	}
	for i := range replies {
		if err := s.reply(&replies[i], replies[i].Zxid); err != nil {
			return nil, fmt.Errorf("%s: %v: %w", s.name, requests[i], err)
		}
	}
	return replies, nil
}

// comparison sends the same requests to two systems.
type comparison struct {
	*generator
	sides    [2]*side // the reference ZooKeeper, then the system under test
	coverage *Coverage
	trace    []Step
}

// Step is one request of a comparison, with the error code that the reference server returned.
type Step struct {
	Session int
	Request Request
	Code    int32
}

// Compare sends at least n random requests to both a reference ZooKeeper server and the cluster
// under test, whose addresses are in subject. It returns the requests that it sent, and an error
// for the first difference between the replies. The requests depend only on the seed, and each seed
// uses its own subtree.
func Compare(reference string, subject []string, seed uint64, n int, coverage *Coverage) ([]Step, error) {
	c := &comparison{
		generator: &generator{Rand: rand.New(rand.NewPCG(seed, 0)), root: fmt.Sprintf("/%d", seed), unreadable: seed%3 == 0},
		coverage:  coverage,
		sides: [2]*side{
			{normalizer: newNormalizer(), name: "reference", addresses: []string{reference}},
			{normalizer: newNormalizer(), name: "subject", addresses: subject},
		},
	}
	defer c.close()
	err := c.run(n)
	return c.trace, err
}

func (c *comparison) run(n int) error {
	for session := range comparedSessions {
		if err := c.connect(session, false); err != nil {
			return err
		}
	}
	if err := c.send(0, ordered, NewNode(c.root, Persistent, nil)); err != nil {
		return err
	}
	for len(c.trace) < n {
		if err := c.step(c.IntN(comparedSessions)); err != nil {
			return err
		}
	}
	if !slices.Equal(c.sides[0].order(), c.sides[1].order()) {
		return errors.New("zxids are in a different order")
	}
	return c.drain(ordered)
}

func (c *comparison) close() {
	for _, s := range c.sides {
		for _, conn := range s.conns {
			if conn != nil {
				_, _ = conn.Do(Request{Op: CloseSession}) // if this fails, the session expires by itself
				conn.Close()
			}
		}
	}
}

// connect opens a new connection for a session on both systems, to a random agent. If resume is
// set, it resumes the existing session instead of creating one.
func (c *comparison) connect(session int, resume bool) error {
	agent := c.Int()
	for _, s := range c.sides {
		state := Session{Timeout: longTimeout}
		if old := s.conns[session]; old != nil {
			old.Close()
			if resume {
				state = old.Session
			}
		}
		conn, err := Dial(s.addresses[agent%len(s.addresses)], state, longTimeout)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		s.conns[session] = conn
		number(s.sessions, conn.ID)
	}
	return nil
}

// sync returns a request that brings a session's server up to date, so that pending watch events
// arrive before its reply.
func (c *comparison) sync() Request { return Request{Op: Sync, Path: c.root} }

func (c *comparison) step(session int) error {
	switch c.IntN(25) {
	case 0:
		return c.replace(session)
	case 1:
		if err := c.connect(session, true); err != nil {
			return err
		}
		return c.send(session, ordered, append(c.avoidDifferences(session, c.setWatches()), c.sync())...)
	case 2, 3, 4, 5, 6:
		// Auth and ping requests may overtake other requests, so they are not pipelined.
		if err := c.send(session, ordered, c.sync()); err != nil {
			return err
		}
		return c.send(session, ordered, pick(c.generator, c.auth(), c.auth(), Request{Op: Ping}))
	}
	requests := []Request{c.sync()}
	for range 1 + c.IntN(40) {
		requests = append(requests, c.avoidDifferences(session, c.request())...)
		if requests[len(requests)-1].Op == SetACL {
			break // depending on timing, ZooKeeper 3.8.0 checks the next writes against the old ACL
		}
	}
	return c.send(session, ordered, requests...)
}

// replace closes a session and opens a new one. Servers delete a closed session's ephemeral nodes
// in no particular order, so the order of the resulting events is not compared.
func (c *comparison) replace(session int) error {
	if err := c.drain(ordered); err != nil {
		return err
	}
	if err := c.send(session, unordered, Request{Op: CloseSession}); err != nil {
		return err
	}
	if err := c.connect(session, false); err != nil {
		return err
	}
	return c.drain(unordered)
}

func (c *comparison) drain(order eventOrder) error {
	for session := range comparedSessions {
		if err := c.send(session, order, c.sync()); err != nil {
			return err
		}
	}
	return nil
}

// eventOrder says whether both systems must send events in the same order.
type eventOrder bool

const ordered, unordered eventOrder = true, false

// send pipelines requests to both systems, and compares their replies and watch events. For
// consecutive writes, the system under test may send the events earlier than the reference, even
// before the first of the replies. It must never send an event later than the reference.
func (c *comparison) send(session int, order eventOrder, requests ...Request) error {
	wants, err := c.sides[0].exchange(session, requests)
	if err != nil {
		return err
	}
	correctReference(wants)
	gots, err := c.sides[1].exchange(session, requests)
	if err != nil {
		return err
	}
	var early []Event
	for i, request := range requests {
		got, want := gots[i], wants[i]
		c.trace = append(c.trace, Step{session, request, want.Code})
		gotEvents, wantEvents := append(early, got.Events...), want.Events
		got.Events, want.Events = nil, nil
		if !reflect.DeepEqual(got, want) {
			return fmt.Errorf("session %d: %v\n got %+v\nwant %+v", session, request, got, want)
		}
		if order == unordered {
			slices.SortFunc(gotEvents, compareEvents)
			slices.SortFunc(wantEvents, compareEvents)
		}
		due := len(gotEvents)
		if i+1 < len(requests) && isWrite(request.Op) && isWrite(requests[i+1].Op) {
			due = min(due, len(wantEvents))
		}
		if !slices.Equal(gotEvents[:due], wantEvents) {
			return fmt.Errorf("session %d: events before the reply to %v\n got %v\nwant %v", session, request, gotEvents, wantEvents)
		}
		early = gotEvents[due:]
		c.learn(request, want)
		c.coverage.add(want, due)
	}
	return nil
}

func compareEvents(a, b Event) int {
	return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Type, b.Type))
}

func isWrite(op Op) bool {
	return slices.Contains([]Op{Create, Create2, CreateContainer, CreateTTL, Delete, SetData, SetACL, Multi}, op)
}
