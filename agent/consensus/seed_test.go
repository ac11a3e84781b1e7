package consensus

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

func writeCount(w io.Writer) error {
	_, err := w.Write(append(number(7), number(1)...))
	return err
}

// A server whose Raft directory was created by Seed becomes the leader by itself, even if earlier
// calls of Seed were interrupted. Seed must fail once that server has run.
func TestSeed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		machine := new(counter)
		cfg, full := alone(dir, machine), errors.New("full")
		if err := Seed(cfg, 5, func(io.Writer) error { return full }); !errors.Is(err, full) {
			t.Fatalf("with a failing write: %v", err)
		}
		if in, err := Inspect(dir); err != nil || !in.Uninitialized || in.LastIndex != 0 {
			t.Fatalf("the failure left %+v, %v", in, err)
		}
		for range 2 {
			if err := Seed(cfg, 5, writeCount); err != nil {
				t.Fatal(err)
			}
		}
		refused := func(cfg Config) {
			t.Helper()
			if err := Seed(cfg, 5, writeCount); err == nil || !strings.Contains(err.Error(), "already has Raft data") {
				t.Errorf("got %v, want a refusal", err)
			}
		}
		other := cfg
		other.ID = "other"
		refused(other)

		n := open(t, cfg)
		await(t, n)
		if _, fresh := n.Uninitialized(); fresh {
			t.Error("the server is not eligible to vote")
		}
		if sum, count := machine.state(); sum != 7 || count != 1 {
			t.Errorf("the state is %d, %d", sum, count)
		}
		stop(t, n)
		refused(cfg)
	})
}

func TestSeedExceedsEarlierTerms(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ after, clock, want int64 }{{5, 1000, 1000}, {1000, 1000, 1001}, {5, -1, 6}} {
		cfg := alone(t.TempDir(), new(counter))
		cfg.Clock = clocktest.Of(func() time.Time { return time.Unix(c.clock, 0) })
		err := Seed(cfg, uint64(c.after), writeCount)
		if in, inspectErr := Inspect(cfg.Dir); errors.Join(err, inspectErr) != nil || in.LastTerm != uint64(c.want) {
			t.Errorf("%+v: %+v, %v, %v", c, in, err, inspectErr)
		}
	}
}
