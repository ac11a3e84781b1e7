package replica

import (
	"errors"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/internal/mvcc"
)

// textNotReady is the error text by which clients recognize a server that is not ready. A reason
// may be appended to it.
const textNotReady = "Not ready to serve consistent reads"

// retryable reports whether err means that the request had no effect, and could succeed once there
// is a leader that is ready.
func retryable(err error) bool {
	return errors.Is(err, consensus.ErrNotLeader) || errors.Is(err, consensus.ErrNotReady) || errors.Is(err, consensus.ErrNoLeader)
}

// readError is like [ReadError], but returns a retryable error unchanged, so that the caller can
// try the next leader.
func readError(err error) error {
	if retryable(err) {
		return err
	}
	return ReadError(err)
}

// ReadError is like [Error] for a read. It reports a timeout as a missing leader and not as an
// unknown outcome, because a read has no effect.
func ReadError(err error) error {
	if errors.Is(err, consensus.ErrTimeout) {
		return noLeader(err)
	}
	return Error(err)
}

// Because returns the error for a request that has run out of time, given the error of its last
// attempt. If that error is an [mvcc.Error], whose code clients understand, it is returned.
// Otherwise the result is "No cluster leader".
func Because(err error) error {
	if known, ok := errors.AsType[*mvcc.Error](err); ok {
		return known
	}
	return noLeader(err)
}

// noLeader returns the error "No cluster leader". If err is a disk fault, the text includes that
// fault.
func noLeader(err error) error {
	text := "No cluster leader"
	if fault, ok := errors.AsType[*consensus.Fault](err); ok {
		text += ": " + fault.Error()
	}
	return &mvcc.Error{Code: mvcc.NoLeader, Text: text}
}

// Error converts an error of package consensus into an [mvcc.Error], whose code determines the
// response to the client. It returns other errors unchanged.
func Error(err error) error {
	_, isFault := errors.AsType[*consensus.Fault](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, consensus.ErrUncertain):
		return &mvcc.Error{Code: mvcc.Timeout, Text: err.Error()}
	case errors.Is(err, consensus.ErrNoLeader), errors.Is(err, consensus.ErrNotLeader):
		return noLeader(err)
	case errors.Is(err, consensus.ErrFull):
		return &mvcc.Error{Code: mvcc.DiskFull, Text: err.Error()}
	case errors.Is(err, consensus.ErrNotReady):
		return &mvcc.Error{Code: mvcc.NotReady, Text: textNotReady}
	case errors.Is(err, consensus.ErrTooLarge):
		return &mvcc.Error{Code: mvcc.TooLarge, Text: err.Error()}
	case errors.Is(err, consensus.ErrStopped):
		return &mvcc.Error{Code: mvcc.ShuttingDown, Text: "the agent is shutting down"}
	case isFault: // the request had no effect
		return noLeader(err)
	case errors.Is(err, consensus.ErrBusy): // a disk fault would have matched the previous case
		return &mvcc.Error{Code: mvcc.RetryLater, Text: err.Error()}
	}
	return err
}
