package consensus

import (
	"encoding/binary"
	"strings"
	"time"
)

// keyTimeout is the key in the stable store for the longest election timeout that this server may
// have promised to a leader; see [promise]. If the key is absent, that timeout is BaseTimeout.
var keyTimeout = []byte("ElectionTimeout")

// timeoutMark precedes the election timeout that a follower reports in its heartbeat response. The
// mark and the timeout are sent in the header field for the sender's address, which Raft does not
// use in responses.
const timeoutMark = "timeout\x00"

// promise holds the time for which a follower refuses to vote after it has acknowledged a
// heartbeat. The leader's lease relies on that time. It is tracked explicitly because servers can
// have different election timeouts, and a server can restart with a shorter one.
type promise struct {
	// timeout is how long this server refuses to vote after it has acknowledged a heartbeat. The
	// server reports this time to the leader in its heartbeat responses.
	timeout time.Duration
	// inherited is the election timeout of this server's previous process, on which a leader's
	// lease may still rely. After its start, the server does not vote until this time has passed.
	inherited time.Duration
}

// loadPromise returns how long this server will refuse to vote after contact with a leader, which
// is normally the configured election timeout. If that timeout is longer than the stored one,
// loadPromise stores it first, so that the next process honors it too. If that write fails, as on a
// full disk, the server promises only the stored timeout.
func (s *stores) loadPromise(timeout time.Duration) promise {
	stored, _ := s.disk.Stable.GetUint64(keyTimeout)
	previous := min(max(time.Duration(stored), BaseTimeout), MaxMultiplier*BaseTimeout)
	if timeout > previous && s.disk.Stable.SetUint64(keyTimeout, uint64(timeout)) != nil {
		timeout = previous
	}
	return promise{timeout: timeout, inherited: previous}
}

// shortenPromise stores the current election timeout if it is shorter than the previous process's.
// It first waits until the longer timeout has passed, because a leader's lease may rely on that
// timeout until then.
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
// Every server refuses to vote for at least BaseTimeout, so that is the default.
func promisedTimeout(mark []byte) time.Duration {
	if value, ok := strings.CutPrefix(string(mark), timeoutMark); ok && len(value) == 8 {
		return time.Duration(binary.BigEndian.Uint64([]byte(value)))
	}
	return BaseTimeout
}
