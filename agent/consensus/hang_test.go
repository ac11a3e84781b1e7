package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/attempt"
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
				var write ApplyOptions
				if c.hasID {
					write.Attempt = attempt.First(attempt.Ordinary)
				}
				if _, err := leader.Apply(t.Context(), number(1), write); err != nil {
					t.Fatal(err)
				}

				release := d.block()
				defer release()
				o := <-begin(func() error { _, err := leader.Apply(t.Context(), number(2), write); return err })
				isFault(t, "Apply", o.err, ErrTimeout, "the disk is unresponsive")
				if o.took != c.want || !errors.Is(o.err, ErrUncertain) {
					t.Errorf("got %v after %v, want an unknown outcome after %v", o.err, o.took, c.want)
				}
			})
		})
	}
}
