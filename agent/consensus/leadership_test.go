package consensus

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// depose makes a single leader lose its leadership permanently, by adding an unreachable voter.
// That change succeeds, because Raft commits it with the previous quorum.
func depose(t *testing.T, n *Node) {
	t.Helper()
	if err := n.AddVoter(t.Context(), "unreachable"); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Apply(t.Context(), number(1), ApplyOptions{}); !errors.Is(err, ErrLeadershipLost) || !errors.Is(err, ErrUncertain) {
		t.Fatalf("Apply without a quorum: %v", err)
	}
	synctest.Wait()
}

// reelect ends the term of a leader and begins the next one.
func reelect(t *testing.T, n *Node) {
	t.Helper()
	r, _ := n.currentLeaderTerm()
	n.endTerm(r)
	if n.Leading() {
		t.Error("leads between two terms")
	}
	n.beginTerm()
	synctest.Wait()
	if !n.Leading() {
		t.Error("does not lead in the second term")
	}
}

// TestHaltedServerDoesNotLead covers a server that wins an election although its state lacks committed entries.
func TestHaltedServerDoesNotLead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		machine := new(counter)
		cfg := alone("", machine)
		n := open(t, cfg)
		defer stop(t, n)
		bootstrap(t, n)
		applied := n.applied.index.Load()
		machine.halted.Store(true)
		if _, err := n.Apply(t.Context(), number(1), ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
		if got := n.applied.index.Load(); got != applied {
			t.Errorf("the applied index has advanced from %d to %d", applied, got)
		}
		term, _ := n.currentLeaderTerm()
		n.endTerm(term)
		n.beginTerm()
		synctest.Wait()
		if n.Leading() {
			t.Error("the halted server leads")
		}
	})
}

func TestLeaderAwaitsServing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		allowed := make(chan struct{})
		cfg := alone("", new(counter))
		cfg.Gate = awaiting(func(ctx context.Context) {
			select {
			case <-allowed:
			case <-ctx.Done():
			}
		})
		n := open(t, cfg)
		defer stop(t, n)
		if _, err := n.Bootstrap(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), ApplyTimeout)
		defer cancel()
		if err := n.WaitLeader(ctx); !errors.Is(err, ErrNoLeader) {
			t.Fatalf("before the server may serve: %v", err)
		}
		allowed <- struct{}{}
		if synctest.Wait(); !n.Leading() {
			t.Error("does not lead once it may serve")
		}
		serving, _ := n.currentLeaderTerm()
		n.endTerm(serving)
		ended := n.beginTerm()
		synctest.Wait()
		n.endTerm(ended)
		if synctest.Wait(); n.Leading() {
			t.Error("leads in a term that ended during the wait")
		}
	})
}

func TestWhileLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := open(t, alone("", new(counter)))
		defer stop(t, n)
		ctx, cancel := context.WithCancel(t.Context())
		began, ended, release := make(chan struct{}, 9), make(chan struct{}, 9), make(chan struct{})
		result := make(chan error, 1)
		go func() {
			result <- n.WhileLeader(ctx, func(ctx context.Context) error {
				began <- struct{}{}
				<-ctx.Done()
				ended <- struct{}{}
				<-release // simulates a leader task that is slow to stop
				return errors.New("an error of ending, which is no news")
			})
		}()
		synctest.Wait()
		if len(began) != 0 {
			t.Fatal("called before anybody led")
		}
		bootstrap(t, n)
		synctest.Wait()
		if len(began) != 1 || len(ended) != 0 {
			t.Fatalf("leading: called %d times, ended %d", len(began), len(ended))
		}
		reelect(t, n)
		if len(began) != 1 || len(ended) != 1 {
			t.Fatalf("elected again: called %d times, ended %d, want the second call to wait for the first", len(began), len(ended))
		}
		release <- struct{}{}
		synctest.Wait()
		if len(began) != 2 || len(ended) != 1 {
			t.Fatalf("the first call is done: called %d times, ended %d", len(began), len(ended))
		}
		depose(t, n)
		if len(began) != 2 || len(ended) != 2 || n.Leading() {
			t.Fatalf("deposed: called %d times, ended %d, leading %v", len(began), len(ended), n.Leading())
		}
		release <- struct{}{}
		synctest.Wait()
		select {
		case err := <-result:
			t.Fatalf("returned with leadership: %v", err)
		default:
		}
		cancel()
		if err := <-result; err != nil {
			t.Errorf("WhileLeader: %v", err)
		}
	})
}

func TestWhileLeaderReturns(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for _, c := range []struct {
		name  string
		fn    func(ctx context.Context) error
		after func(n *Node, cancel func()) // runs once the WhileLeader function has begun
		want  error
	}{
		{"its function fails", func(context.Context) error { return broken }, func(*Node, func()) {}, broken},
		{"its function is done, then its context ends", func(context.Context) error { return nil },
			func(_ *Node, cancel func()) { cancel() }, nil},
		{"its context ends", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			func(_ *Node, cancel func()) { cancel() }, nil},
		{"the node stops", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			func(n *Node, _ func()) { _ = n.Stop() }, ErrStopped},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := open(t, alone("", new(counter)))
				defer stop(t, n)
				bootstrap(t, n)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				calls, result := 0, make(chan error, 1)
				go func() {
					result <- n.WhileLeader(ctx, func(ctx context.Context) error { calls++; return c.fn(ctx) })
				}()
				synctest.Wait()
				c.after(n, cancel)
				if err := <-result; !errors.Is(err, c.want) || c.want == nil && err != nil {
					t.Errorf("WhileLeader: %v, want %v", err, c.want)
				}
				if calls != 1 {
					t.Errorf("called %d times", calls)
				}
			})
		})
	}
}
