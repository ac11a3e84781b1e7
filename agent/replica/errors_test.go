package replica

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/transport/rpc"
)

// Once a write may be in a Raft log, neither the server nor the agent that forwarded the write may
// send it again as a new write.
func TestOnlyWritesWithoutEffectAreRepeated(t *testing.T) {
	fault := &consensus.Fault{Call: "appending", Path: "raft", Err: syscall.EIO}
	stopped := fmt.Errorf("%w: %w", consensus.ErrStopped, consensus.ErrUncertain)
	for cause, want := range map[error]bool{
		consensus.ErrNotLeader:      true,
		consensus.ErrNoLeader:       true,
		consensus.ErrLeadershipLost: false,
		consensus.ErrTimeout:        false,
		consensus.ErrStore:          false,
		stopped:                     false,
	} {
		for _, err := range []error{cause, fmt.Errorf("%w: %w", cause, fault)} {
			if byServer, bySender := retryable(err), rpc.Undone(Error(err)); byServer != want || bySender != want {
				t.Errorf("%v: the server repeats it: %t, the sender: %t; want %t", err, byServer, bySender, want)
			}
		}
	}
}
