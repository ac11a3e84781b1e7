package replica

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/session"
)

// The new leader knows nothing of such a renewal, and would end the session early.
func TestRenewalFailsIfTheLeaderChangesMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second, stop := newPair(t, nil, 1)
		defer stop()
		synctest.Wait()
		nonce, _ := second.Node.Fresh()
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
