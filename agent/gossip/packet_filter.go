package gossip

import (
	"encoding/binary"
	"fmt"
	"time"
)

// memberlist's message types, which are part of its wire format. The transport needs them to
// inspect traffic before memberlist reads it.
const (
	wirePing     = 0
	wireIndirect = 1
	wireAck      = 2
	wireSuspect  = 3
	wireAlive    = 4
	wireDead     = 5
	wirePushPull = 6
	wireCompound = 7
	wireUser     = 8
	wireCompress = 9
	wireEncrypt  = 10
	wireNack     = 11
	wireCRC      = 12
	wireError    = 13
)

// packetFilter drops the kinds of packets that no Muster member sends, and rate-limits requests for
// indirect probes. Compressed packets matter most, because memberlist would expand each to as much
// as 40 MB, and keep it in memory.
type packetFilter struct {
	second   int64
	indirect int
}

// refuses returns the reason for dropping a packet, or "" to accept it. It must be called from only
// one goroutine.
func (s *packetFilter) refuses(b []byte, at time.Time) string {
	if b[0] == wireCRC {
		if len(b) < 6 {
			return "packet is too short"
		}
		b = b[5:]
	}
	if b[0] != wireCompound {
		return s.refusesPart(b, at)
	}
	if len(b) < 2 || len(b) < 2+2*int(b[1]) {
		return "packet is too short"
	}
	lengths, parts := b[2:2+2*int(b[1])], b[2+2*int(b[1]):]
	for ; len(lengths) > 0; lengths = lengths[2:] {
		n := int(binary.BigEndian.Uint16(lengths))
		if n == 0 || n > len(parts) {
			return "compound packet has invalid part lengths"
		}
		if reason := s.refusesPart(parts[:n], at); reason != "" {
			return reason
		}
		parts = parts[n:]
	}
	return ""
}

func (s *packetFilter) refusesPart(b []byte, at time.Time) string {
	switch b[0] {
	case wirePing, wireAck, wireSuspect, wireAlive, wireDead, wireUser, wireNack:
		return ""
	case wireIndirect:
		if second := at.Unix(); second != s.second {
			s.second, s.indirect = second, 0
		}
		s.indirect++
		if s.indirect > maxIndirect {
			return fmt.Sprintf("more than %d indirect probe requests in one second", maxIndirect)
		}
		return ""
	case wireCompress:
		return "compressed packets are not supported"
	default:
		return fmt.Sprintf("unknown message type %d", b[0])
	}
}
