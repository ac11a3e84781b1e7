package consensus

import (
	"encoding/binary"
	"strings"
	"time"
)

// keyTimeout names the longest election timeout that this server may have promised to a leader,
// in the stable store. Without it, that is BaseTimeout.
var keyTimeout = []byte("ElectionTimeout")

// timeoutMark precedes the promised timeout in the header of a heartbeat response, in place of the
// sender's address.
const timeoutMark = "timeout\x00"

// promise is how long a follower refuses to vote after it has acknowledged a heartbeat. Servers
// can have different timeouts, and a restart can shorten one.
type promise struct {
	// timeout is reported to leaders.
	timeout time.Duration
	// inherited is the previous process's timeout, which applies from the start of this one.
	inherited time.Duration
}

// loadPromise records a longer timeout before it is promised. On a full disk, the previous
// timeout is promised instead.
func (s *stores) loadPromise(timeout time.Duration) promise {
	stored, _ := s.disk.Stable.GetUint64(keyTimeout)
	previous := min(max(time.Duration(stored), BaseTimeout), MaxMultiplier*BaseTimeout)
	if timeout > previous && s.disk.Stable.SetUint64(keyTimeout, uint64(timeout)) != nil {
		timeout = previous
	}
	return promise{timeout: timeout, inherited: previous}
}

// shortenPromise records a shorter timeout once the previous one has run out.
func (n *Node) shortenPromise() {
	p := n.transport.promise
	if p.timeout >= p.inherited {
		return
	}
	expired := time.NewTimer(p.inherited)
	defer expired.Stop()
	select {
	case <-expired.C:
		// A failure only delays the first vote after the next start.
		_ = n.stores.disk.Stable.SetUint64(keyTimeout, uint64(p.timeout))
	case <-n.stopping:
	}
}

func (p promise) mark() []byte {
	return binary.BigEndian.AppendUint64([]byte(timeoutMark), uint64(p.timeout))
}

// promisedTimeout decodes a mark. Earlier releases send none, and wait for at least BaseTimeout.
func promisedTimeout(mark []byte) time.Duration {
	if value, ok := strings.CutPrefix(string(mark), timeoutMark); ok && len(value) == 8 {
		return time.Duration(binary.BigEndian.Uint64([]byte(value)))
	}
	return BaseTimeout
}
