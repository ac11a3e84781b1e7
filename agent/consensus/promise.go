package consensus

import (
	"encoding/binary"
	"strings"
	"time"
)

// keyTimeout is the key in the stable store for the longest election timeout that this server may
// have promised to a leader; see [promise]. If the key is absent, that timeout is BaseTimeout.
var keyTimeout = []byte("ElectionTimeout")

// timeoutMark is the prefix of the promised timeout in a heartbeat response. Both are sent in the
// header field for the sender's address, which Raft does not use in responses.
const timeoutMark = "timeout\x00"

// promise holds the time for which a follower refuses to vote after it has acknowledged a
// heartbeat. The leader's lease relies on that time. It is tracked explicitly because servers can
// have different election timeouts, and a server can restart with a shorter one.
type promise struct {
	// timeout is the time that this server reports to leaders in its heartbeat responses.
	timeout time.Duration
	// inherited is the timeout that the previous process promised. The server does not vote until
	// that much time has passed since it started.
	inherited time.Duration
}

// loadPromise returns the promise for the configured election timeout. If that timeout is longer
// than the stored one, loadPromise stores it first, so that the promise survives a restart. If that
// write fails, as on a full disk, the server promises only the stored timeout.
func (s *stores) loadPromise(timeout time.Duration) promise {
	stored, _ := s.disk.Stable.GetUint64(keyTimeout)
	previous := min(max(time.Duration(stored), BaseTimeout), MaxMultiplier*BaseTimeout)
	if timeout > previous && s.disk.Stable.SetUint64(keyTimeout, uint64(timeout)) != nil {
		timeout = previous
	}
	return promise{timeout: timeout, inherited: previous}
}

// shortenPromise waits until the previous process's promise has expired, and then stores the
// current timeout. It does nothing unless the current timeout is shorter.
func (n *Node) shortenPromise() {
	p := n.transport.promise
	if p.timeout >= p.inherited {
		return
	}
	expired := time.NewTimer(p.inherited)
	defer expired.Stop()
	select {
	case <-expired.C:
		// If this write fails, the longer timeout stays stored, which only delays the first vote
		// after the next start.
		_ = n.stores.disk.Stable.SetUint64(keyTimeout, uint64(p.timeout))
	case <-n.stopping:
	}
}

func (p promise) mark() []byte {
	return binary.BigEndian.AppendUint64([]byte(timeoutMark), uint64(p.timeout))
}

// promisedTimeout decodes the timeout that [promise.mark] has encoded in a heartbeat response.
// Earlier releases send no timeout, but refuse to vote for at least BaseTimeout, so that is the
// default.
func promisedTimeout(mark []byte) time.Duration {
	if value, ok := strings.CutPrefix(string(mark), timeoutMark); ok && len(value) == 8 {
		return time.Duration(binary.BigEndian.Uint64([]byte(value)))
	}
	return BaseTimeout
}
