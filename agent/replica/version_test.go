package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A starting server rejects a write because of an unfinished upgrade only after it has caught up
// with the log.
func TestVersionCheckWaitsForTheStart(t *testing.T) {
	for _, c := range []struct {
		name               string
		elects, upgraded   bool
		encoded, forwarded bool
		want               mvcc.Code // if the write fails
	}{
		{name: "upgraded", elects: true, upgraded: true},
		{name: "from a client agent", elects: true, upgraded: true, encoded: true},
		{name: "not upgraded", elects: true, want: mvcc.NotUpgraded},
		{name: "no leader", upgraded: true, want: mvcc.NoLeader},
		{name: "forwarded, and so not held", elects: true, upgraded: true, encoded: true, forwarded: true, want: mvcc.NoLeader},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t)
				s.Versions = admitting(func([]byte) error {
					if c.upgraded && s.Ready() == nil {
						return nil
					}
					return &mvcc.Error{Code: mvcc.NotUpgraded}
				})
				if c.elects {
					defer time.AfterFunc(time.Millisecond, func() { _, _ = s.Node.Bootstrap() }).Stop()
				}
				entry, err := state.Encode(&kv.Set{Key: "a"}, 1, mvcc.Origin{})
				if err != nil {
					t.Fatal(err)
				}
				if c.encoded {
					_, err = s.ApplyEncoded(t.Context(), mvcc.WriteOptions{}, entry, c.forwarded)
				} else {
					_, err = s.Apply(t.Context(), mvcc.WriteOptions{}, &kv.Set{Key: "a"})
				}
				if (err == nil) != (c.want == 0) || err != nil && mvcc.CodeOf(err) != c.want {
					t.Errorf("got %v, want the code %v", err, c.want)
				}
			})
		})
	}
}
