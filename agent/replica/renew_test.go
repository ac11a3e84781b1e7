package replica

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// A renewal must fail if leadership changes while it runs. The new leader would not know of the
// renewal, and would expire the session early.
func TestRenewalFailsIfTheLeaderChangesMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, stop := newPair(t, nil, 1)
		defer stop()
		synctest.Wait()
		nonce, _ := second.Node.Uninitialized()
		if err := errors.Join(second.Node.Admit(nonce), first.Node.AddVoter(t.Context(), "b")); err != nil {
			t.Fatal(err)
		}
		find := func(*state.View) *session.Session { return &session.Session{ID: someID} }
		_, err := renew(t.Context(), first, find, func(*session.Session) bool {
			if err := first.Node.TransferLeadership(t.Context(), "b"); err != nil {
				t.Fatal(err)
			}
			return true
		})
		if !errors.Is(err, consensus.ErrNotLeader) {
			t.Errorf("got %v, want %v", err, consensus.ErrNotLeader)
		}
	})
}

func TestRenewalRacesWithCreationAndExpiry(t *testing.T) {
	row := &session.Session{ID: someID}
	for _, c := range []struct {
		name         string
		first, later *session.Session // the results of the lookups
		expiring     bool
		want         *session.Session
	}{
		{"existing", row, row, false, row},
		{"unknown", nil, nil, false, nil},
		{"committed but not yet applied", nil, row, false, row},
		{"expiring", row, row, true, nil},
		{"expired meanwhile", row, nil, false, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			next := c.first
			find := func(*state.View) (found *session.Session) {
				found, next = next, c.later
				return found
			}
			got, err := renew(t.Context(), newLeader(t), find, func(*session.Session) bool { return !c.expiring })
			if got != c.want || err != nil {
				t.Errorf("%s: got %v, %v; want %v", c.name, got, err, c.want)
			}
		})
	}
}

func TestRenewalOfAnUnknownSessionFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := apply(t.Context(), newLeader(t), &session.Renew{ID: someID}); mvcc.CodeOf(err) != mvcc.Unknown {
			t.Errorf("got %v", err)
		}
	})
}
