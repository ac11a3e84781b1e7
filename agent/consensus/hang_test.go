package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/internal/attempt"
	"github.com/muster-sd/muster/agent/internal/memnet"
)

// A write stops waiting for a hung disk only if it can be repeated at another leader.
func TestWriteGivesUpOnHungDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		others []string
		hasID  bool
		want   time.Duration
	}{
		{"with an ID", []string{"b", "c"}, true, HangLimit},
		{"without an ID", []string{"b", "c"}, false, ApplyTimeout},
		{"at the only voter", nil, true, ApplyTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, net := new(disk), memnet.New(1, 0)
				start := func(id string, d *disk) *Node {
					cfg := on(d, "", new(counter))
					cfg.ID, cfg.Stream = id, net.Peer(id)
					return open(t, cfg)
				}
				leader := start("a", d)
				defer stop(t, leader)
				bootstrap(t, leader)
				for _, id := range c.others {
					follower := start(id, new(disk))
					defer stop(t, follower)
					admit(t, follower)
					if err := leader.AddVoter(t.Context(), id); err != nil {
						t.Fatal(err)
					}
				}
				ctx := t.Context()
				if c.hasID {
					ctx = attempt.With(ctx, attempt.First())
				}
				if _, err := leader.Apply(ctx, number(1)); err != nil {
					t.Fatal(err)
				}

				release := d.block()
				defer release()
				o := <-begin(func() error { _, err := leader.Apply(ctx, number(2)); return err })
				isFault(t, "Apply", o.err, ErrTimeout, "the disk is unresponsive")
				if o.took != c.want || !errors.Is(o.err, ErrUncertain) {
					t.Errorf("got %v after %v, want an unknown outcome after %v", o.err, o.took, c.want)
				}
			})
		})
	}
}
