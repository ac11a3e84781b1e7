package rpc

import (
	"errors"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Leaderless reports whether a request had no effect because its server knows no leader. See also
// [Unsent] and [Lost].
func Leaderless(err error) bool {
	code := mvcc.CodeOf(err)
	return code == mvcc.NoLeader || code == mvcc.NotReady
}

// Undone reports whether a command certainly had no effect and another server may succeed: there
// was no leader, or the server was stopping.
func Undone(err error) bool {
	return Leaderless(err) || mvcc.CodeOf(err) == mvcc.ShuttingDown
}

// TryElsewhere reports whether another server may be able to serve a failed read: the connection
// failed, the call timed out, or [Undone] reports true.
func TryElsewhere(err error) bool {
	known, ok := errors.AsType[*mvcc.Error](err)
	return !ok || Undone(known)
}

// broken is the error of a call whose connection was closed or reset.
type broken struct{ error }

// Broken reports whether a connection was closed or reset during a call, or just before it. Unlike
// a timeout, that does not prove that the server has failed. Only the result of the next dial shows
// that.
func Broken(err error) bool {
	_, ok := errors.AsType[broken](err)
	return ok
}

// throttled wraps a refusal with StatusBusy in a large cluster, where all servers are usually busy
// at the same time.
type throttled struct{ error }

func (t throttled) Unwrap() error { return t.error }

// Throttled reports whether a call failed because the servers of a large cluster are limiting the
// rate of new connections.
func Throttled(err error) bool {
	_, ok := errors.AsType[throttled](err)
	return ok
}
