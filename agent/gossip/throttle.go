package gossip

import (
	"github.com/muster-sd/muster/internal/backoff"
)

// throttle slows down gossip on a busy host, by sleeping after each packet of a gossip round.
// memberlist sends those packets from one goroutine, so the pending messages stay queued, and pings
// and acks are not delayed.
//
// Small pools are exempt, because they gossip too little to overload a host. Servers are exempt,
// because their messages are the most urgent.
func (p *Pool) throttle(packet []byte) {
	if p.self.server || p.Live() <= smallPool || !p.transport.starvation.busy() {
		return
	}
	if p.Encrypted() {
		packet = plaintext(packet, p.keyring.ring.GetPrimaryKey())
	}
	if isGossipRound(packet) {
		backoff.Sleep(p.tasks.ctx, throttleIntervals*p.timing.GossipInterval)
	}
}

// plaintext decrypts a packet, or returns it unchanged if it is not encrypted with the key.
// memberlist writes a version byte, the nonce and the AES-GCM ciphertext.
func plaintext(packet, key []byte) []byte {
	plain, err := newGCM(key).Open(nil, nil, packet[1:], nil)
	if err != nil {
		return packet
	}
	return plain
}

// isGossipRound reports whether a packet has several broadcasts and no ping or ack. It checks only
// the first part, because memberlist puts a ping or ack first.
func isGossipRound(b []byte) bool {
	if len(b) > 5 && b[0] == wireCRC {
		b = b[5:]
	}
	if len(b) < 2 || b[0] != wireCompound || len(b) <= 2+2*int(b[1]) {
		return false
	}
	first := b[2+2*int(b[1])]
	return first == wireSuspect || first == wireAlive || first == wireDead || first == wireUser
}
