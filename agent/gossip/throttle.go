package gossip

import (
	"github.com/muster-sd/muster/agent/backoff"
)

// throttle pauses after a packet of a gossip round while the host is busy. memberlist sends those
// from one goroutine, so the news stays queued, and pings and acks are not delayed. Small pools
// have too little news to overload a host, and servers have the most urgent news.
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

// isGossipRound reports whether a packet has several broadcasts and no probe, which would come first.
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
