package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// noTimers makes the store log every command of a shared node.
type noTimers struct{}

func (noTimers) Heartbeat(*shared.Join) bool    { return false }
func (noTimers) Report(*shared.Report) bool     { return false }
func (noTimers) Register(*shared.Register) bool { return false }

// numbered returns a registration with passing checks that have default IDs.
func numbered(names ...string) *shared.Register {
	c := &shared.Register{Node: "apps", ServiceID: "web", Service: &catalog.Service{Name: "web", Address: "192.0.2.1"}, Replace: true}
	for i, name := range names {
		c.Checks = append(c.Checks, shared.NewCheck{
			Row:        health.Check{ID: fmt.Sprint("service:web:", i+1), Name: name, Status: health.Passing},
			Definition: &shared.Definition{TTL: time.Hour},
		})
	}
	return c
}

// testRenumbering verifies that the failed check "c" keeps its result when edit removes the first of "a", "b" and "c".
func testRenumbering(t *testing.T, edit func(*testing.T, *Store)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowLeader(t)
		s.SharedTimers = noTimers{}
		first := numbered("a", "b", "c")
		first.Checks[2].Row.Status = health.Critical
		if _, err := apply(t.Context(), s, first); err != nil {
			t.Fatal(err)
		}
		edit(t, s)
		v := s.Machine.View()
		var got []string
		for _, c := range v.Health.Entry(v.Catalog, v.SharedInstance("apps", "web")).Checks {
			got = append(got, fmt.Sprintf("%s %v", c.Name, c.Status))
		}
		if want := []string{"b passing", "c critical"}; !slices.Equal(got, want) {
			t.Errorf("got the checks %q, want %q", got, want)
		}
	})
}

func TestConcurrentRenumberingsRemoveACheckOnce(t *testing.T) {
	testRenumbering(t, func(t *testing.T, s *Store) {
		const clients = 3
		before := s.Position()
		var wg sync.WaitGroup
		for range clients {
			wg.Go(func() {
				if _, err := apply(t.Context(), s, numbered("b", "c")); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if got := s.Position() - before; got != clients+1 {
			t.Errorf("got %d log entries, want %d registrations and one removal", got, clients)
		}
	})
}

func TestRepetitionCompletesARenumbering(t *testing.T) {
	testRenumbering(t, func(t *testing.T, s *Store) {
		a := attempt.First(attempt.Ordinary)
		*a.After = s.Position()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel) // during the removal
		if _, err := s.Apply(ctx, mvcc.WriteOptions{Attempt: a}, numbered("b", "c")); mvcc.CodeOf(err) != mvcc.Timeout {
			t.Fatalf("got %v, want an unknown outcome", err)
		}
		a.Repeat = true
		if _, err := s.Apply(t.Context(), mvcc.WriteOptions{Attempt: a}, numbered("b", "c")); err != nil {
			t.Fatal(err)
		}
	})
}
