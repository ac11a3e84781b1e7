package sharednode

import (
	"errors"
	"testing"

	"github.com/muster-sd/muster/agent/replica"
)

// unknownVersion is a fake [Versions] for a cluster in which one server is not known to be
// upgraded. absent says whether that server is down.
type unknownVersion struct{ absent bool }

func (unknownVersion) Require(int) error     { return errors.New("not upgraded") }
func (v unknownVersion) MayPropose(int) bool { return v.absent }

func TestStartingServerClaimsNoUnfinishedUpgrade(t *testing.T) {
	for _, c := range []struct{ absent, caughtUp, want bool }{
		{absent: true},
		{absent: true, caughtUp: true, want: true},
		{want: true},
	} {
		store := new(replica.Store)
		if c.caughtUp {
			store.CaughtUp()
		}
		m := New(Config{Node: func() string { return "apps" }, Replica: store, Versions: unknownVersion{c.absent}, DNSReads: func(string) bool { return true }})
		if got := m.Problems().AwaitsUpgrade; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
