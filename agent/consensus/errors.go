package consensus

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The errors that a Node returns. Test for them with errors.Is.
var (
	// ErrNotLeader means that this server is not the leader, or is transferring its leadership. The
	// request had no effect.
	ErrNotLeader = errors.New("this server is not the leader")
	// ErrNotReady means that this server is the leader, but has not yet applied all entries that
	// earlier leaders committed.
	ErrNotReady = errors.New("the leader has not caught up with its log yet")
	// ErrNoLeader means that no leader was found in time.
	ErrNoLeader = errors.New("no leader was found")
	// ErrBusy means that too many commands are in flight. The request had no effect.
	ErrBusy = errors.New("too many pending Raft writes")
	// ErrTooLarge means that a command exceeds MaxCommandBytes. The request had no effect.
	ErrTooLarge = errors.New("the command is too large")
	// ErrFull means that the log's file system has too little free space. The request had no
	// effect.
	ErrFull = storage.ErrFull
	// ErrStopped means that the node was stopped. The request had no effect, unless the error also
	// matches ErrUncertain.
	ErrStopped = errors.New("the Raft node was stopped")

	// ErrUncertain matches every error after which the command may still take effect.
	ErrUncertain = errors.New("the write " + mvcc.TextUncertain + "; check its result before retrying")
	// ErrTimeout means that the result did not arrive in time. It also matches ErrUncertain.
	ErrTimeout error = uncertain("not confirmed in time")
	// ErrLeadershipLost means that this server lost its leadership before the command was
	// committed. It also matches ErrUncertain.
	ErrLeadershipLost error = uncertain("leadership was lost before the write was committed")
	// ErrStore means that the log could not be written. It also matches ErrUncertain.
	ErrStore error = uncertain("the Raft log could not be written")

	// ErrDamaged means that the stored data is unreadable or inconsistent.
	ErrDamaged = storage.ErrDamaged
	// ErrLocked means that another process is using the stored data.
	ErrLocked = storage.ErrLocked
)

// uncertain is an error message whose error also matches ErrUncertain.
type uncertain string

func (u uncertain) Error() string { return string(u) + ": " + ErrUncertain.Error() }

func (u uncertain) Is(target error) bool { return target == ErrUncertain }

// translateError converts the error of a Raft operation that appends to the log into an error of
// this package. If it does not recognize err, it returns err unchanged, and known is false.
func translateError(err error) (ours error, known bool) {
	switch {
	case err == nil:
		return nil, true
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader, true
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return errNotAccepted, true
	case errors.Is(err, raft.ErrLeadershipLost):
		return ErrLeadershipLost, true
	case errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%w: %w", ErrStopped, ErrUncertain), true
	case errors.Is(err, raft.ErrAbortedByRestore):
		return fmt.Errorf("%w: %w", err, ErrUncertain), true
	}
	return err, false
}

// errNotAccepted is the error of a command that has waited for QueueTimeout, and that Raft has never seen.
var errNotAccepted = fmt.Errorf("%w: Raft did not accept the write within %v", ErrBusy, QueueTimeout)
