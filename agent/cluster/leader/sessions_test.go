package leader

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

// expiring is a world whose leader runs only the task that expires sessions.
type expiring struct {
	*world
	Deps
	end context.CancelFunc
}

// newExpiring creates the sessions "short" with a TTL of 10 s, "long" with a TTL of an hour, and
// "ever" without a TTL.
func newExpiring(t *testing.T) *expiring {
	e := &expiring{world: newWorld(t)}
	e.do(&health.Register{Node: catalog.Node{Name: "n1", Address: "10.0.0.1"}})
	for id, ttl := range map[string]string{"short": "10s", "long": "1h", "ever": ""} {
		e.do(&session.Create{Session: session.Session{ID: id, Node: "n1", Behavior: session.Release, TTL: ttl}})
	}
	e.Deps = e.deps()
	e.lead()
	return e
}

// lead ends the current leadership term, if there is one, and starts a new one.
func (e *expiring) lead() {
	if e.end != nil {
		e.end()
		synctest.Wait() // the tasks of two terms never overlap
	}
	ctx, end := context.WithCancel(e.t.Context())
	e.end = end
	go e.expireSessions(ctx)
	synctest.Wait()
}

func (e *expiring) renew(id string) bool {
	s, _ := e.machine.View().Sessions.Session(&session.Query{ID: id}, nil)
	return s != nil && e.Sessions.Renew(s)
}

// ended returns the IDs of the sessions that were expired since the previous call.
func (e *expiring) ended() string {
	out := ""
	for _, cmd := range e.took() {
		out += fmt.Sprint(reflect.ValueOf(cmd).Elem().Field(0).Interface())
	}
	return out
}

// TestSessionsEndAfterTwiceTheirTime checks when a session expires, with and without renewals and
// across a change of leader. It never expires before its TTL has passed.
func TestSessionsEndAfterTwiceTheirTime(t *testing.T) {
	for _, c := range []struct {
		name  string
		story func(e *expiring)
		lasts time.Duration // how long the session must last from then on
	}{
		{"never renewed", func(*expiring) {}, 20 * time.Second},
		{"renewed for an hour", func(e *expiring) {
			for range 360 {
				time.Sleep(10 * time.Second)
				if !e.renew("short") {
					t.Error("a session was not renewed")
				}
			}
		}, 20 * time.Second},
		{"a new leader", func(e *expiring) { time.Sleep(19 * time.Second); e.lead() }, 20 * time.Second},
		{"renewed before the new leader counts", func(e *expiring) {
			e.end()
			time.Sleep(time.Minute)
			if !e.renew("short") {
				t.Error("a session was not renewed")
			}
			e.lead()
		}, 20 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := newExpiring(t)
			defer func() { e.end(); synctest.Wait() }()
			c.story(e)
			time.Sleep(c.lasts - time.Millisecond)
			if got := e.ended(); got != "" {
				t.Errorf("%s: %s ended early", c.name, got)
			}
			time.Sleep(2 * time.Second)
			if got := e.ended(); got != "[short]" {
				t.Errorf("%s: ended are %q, want the short one", c.name, got)
			}
			if e.renew("short") {
				t.Errorf("%s: renewed after its end", c.name)
			}
		})
	}
}

// TestASessionWhoseEndIsDecidedOnIsNotRenewed makes the expiry command fail at first. The session
// must not be renewable meanwhile, because a client that was told that its session is gone must not
// see it survive.
func TestASessionWhoseEndIsDecidedOnIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newExpiring(t)
		defer func() { e.end(); synctest.Wait() }()
		e.failWith(errors.New("the disk is full"))
		time.Sleep(25 * time.Second)
		if e.renew("short") || !e.renew("long") || !e.renew("ever") {
			t.Error("renewed is what is about to end, or something else is not")
		}
		e.took()
		e.failWith(nil)
		time.Sleep(time.Second)
		if got := e.ended(); got != "[short]" {
			t.Errorf("ended are %q, want the short one", got)
		}
	})
}
