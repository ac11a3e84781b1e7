package leader

import (
	"testing"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
)

// A voter that has lost its Raft state must be reported as unhealthy. Otherwise an operator might
// stop a second server, and lose the quorum.
func TestWipedVoterIsUnhealthy(t *testing.T) {
	for _, voter := range []bool{true, false} {
		h := &ServerHealth{Status: gossip.Alive, Responded: true, Voter: voter, Stats: ServerStats{Uninitialized: "nonce"}}
		if reason := whyUnhealthy(h, ServerStats{}, state.AutopilotConfig{}, ""); (reason != "") != voter {
			t.Errorf("voter %t: got %q", voter, reason)
		}
	}
}
