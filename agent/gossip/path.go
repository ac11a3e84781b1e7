package gossip

import (
	"context"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// PathFault is the reason why gossip with a member fails. The values are sent to other agents.
type PathFault string

// The results of [Pool.TestPath].
const (
	PathWorks        PathFault = ""
	PathNoUDP        PathFault = "no-udp"
	PathNoTCP        PathFault = "no-tcp"
	PathSilent       PathFault = "silent"   // neither protocol gets through
	PathClosed       PathFault = "closed"   // the host refuses connections
	PathHung         PathFault = "hung"     // the host accepts connections, but the agent does not read them
	PathRejected     PathFault = "rejected" // the agent has another name, or rejects this source address
	PathOtherKey     PathFault = "other-key"
	PathOtherCluster PathFault = "other-cluster"
	PathLossy        PathFault = "lossy"
	PathSlow         PathFault = "slow"
	PathSmallOnly    PathFault = "small-only" // packets of full size are lost
)

// TestPath diagnoses the network path to a member by pinging it over UDP and TCP, whatever the
// member's status. It does not change any membership. ctx must have a deadline.
func (p *Pool) TestPath(ctx context.Context, m *Member) PathFault {
	if p.transport.blocked.has(m.AddrPort()) {
		return PathOtherCluster
	}
	stream := make(chan PathFault, 1)
	go func() { stream <- p.testStreams(ctx, m) }()
	switch udp, tcp := p.testPackets(ctx, m), <-stream; {
	case tcp == PathWorks:
		return udp
	case udp == PathNoUDP, tcp == PathHung, tcp == PathSmallOnly, tcp == PathSlow:
		return tcp
	}
	return PathNoTCP
}

// testPackets tests the UDP path to a member. It sends one ping at a time, so that a pause of
// either agent causes only one lost ping.
func (p *Pool) testPackets(ctx context.Context, m *Member) PathFault {
	var trips []time.Duration
	lost, result := 0, make(chan bool, 1)
	for len(trips)+lost < pathPings && ctx.Err() == nil {
		began := time.Now()
		p.tasks.run(func() { result <- p.pingUDP(m.Name, m.AddrPort()) })
		select {
		case <-ctx.Done():
		case ok := <-result:
			if ok {
				trips = append(trips, time.Since(began))
			} else {
				lost++
			}
		}
	}
	switch {
	case len(trips) == 0:
		return PathNoUDP
	case lost >= lossyPings:
		return PathLossy
	case slices.Min(trips) > p.timing.ProbeTimeout/3:
		return PathSlow
	}
	return PathWorks
}

// testStreams tests the TCP path to a member, with a small and a large ping. The large ping counts
// as lost only if a later small ping succeeds. Otherwise a pause of either agent would look like a
// path that drops large packets.
func (p *Pool) testStreams(ctx context.Context, m *Member) PathFault {
	small, roundTrip := p.pingTCP(ctx, m.Name, m.AddrPort())
	switch {
	case p.isFar(roundTrip) && (small == PathWorks || small == PathHung):
		// UDP pings time out at this distance although nothing is lost, and the deadline of ctx may have
		// ended the TCP ping too.
		return PathSlow
	case small != PathWorks:
		return small
	}
	large := make(chan PathFault, 1)
	go func() {
		fault, _ := p.pingStream(ctx, m.Name, m.AddrPort(), largePingBytes)
		large <- fault
	}()
	select {
	case <-large:
		return PathWorks
	case <-time.After(largePingWait):
	}
	again, _ := p.pingTCP(ctx, m.Name, m.AddrPort())
	if lost := <-large == PathHung; again == PathWorks && lost {
		return PathSmallOnly
	}
	return PathWorks
}

// pingTCP sends memberlist's TCP ping to the member with the given name. It also returns the shorter
// of the ping's two round trips, because a lost packet or a busy agent can prolong either one. ctx must
// have a deadline.
func (p *Pool) pingTCP(ctx context.Context, name string, at netip.AddrPort) (PathFault, time.Duration) {
	return p.pingStream(ctx, name, at, 0)
}

// pingStream is pingTCP with a number of padding bytes, which the receiver ignores. The padding is sent
// in packets of full size, to show whether the network carries such packets for applications.
func (p *Pool) pingStream(ctx context.Context, name string, at netip.AddrPort, padding uint16) (PathFault, time.Duration) {
	began := time.Now()
	deadline, _ := ctx.Deadline()
	conn, err := p.transport.dialWith(p.transport.connectUnlimited, at, time.Until(deadline))
	if errors.Is(err, errno.Refused) {
		return PathClosed, 0
	} else if err != nil {
		return PathSilent, 0
	}
	defer conn.Close()
	connected := time.Now()
	_ = conn.SetDeadline(deadline)
	fault := p.pingOver(conn, name, padding)
	return fault, min(connected.Sub(began), time.Since(connected))
}

// pingOver encodes the ping itself, because memberlist does not export its TCP ping.
func (p *Pool) pingOver(conn net.Conn, name string, padding uint16) PathFault {
	ping := append([]byte{wirePing}, "\x83\xa5SeqNo\x01\xa4Node\xda"...) // MessagePack
	ping = append(binary.BigEndian.AppendUint16(ping, uint16(len(name))), name...)
	ping = append(binary.BigEndian.AppendUint16(append(ping, "\xa3Pad\xda"...), padding), make([]byte, padding)...)
	keys := p.keyring.keys()
	if len(keys) > 0 && p.sealsOutgoing {
		ping = sealStream(ping, keys[0])
	}
	_, _ = conn.Write(ping) // the following read detects a failure
	reply, err := io.ReadAll(io.LimitReader(conn, maxPacket))
	switch timeout, _ := errors.AsType[net.Error](err); {
	case len(reply) == 0 && timeout != nil && timeout.Timeout():
		return PathHung
	case len(reply) == 0:
		return PathRejected
	case reply[0] == wireAck && !p.transport.sealed, slices.ContainsFunc(keys, func(key []byte) bool { return isSealedAck(reply, key) }):
		return PathWorks
	}
	return PathOtherKey
}

// An encrypted memberlist stream begins with a header of sealedHeader bytes, which holds the type
// and the length and is authenticated. The encryption version, sealedVersion, follows in one byte.
const sealedHeader, sealedVersion = 5, 1

func sealStream(plain, key []byte) []byte {
	gcm := newGCM(key)
	header := binary.BigEndian.AppendUint32([]byte{wireEncrypt}, uint32(1+gcm.Overhead()+len(plain)))
	return slices.Concat(header, []byte{sealedVersion}, gcm.Seal(nil, nil, plain, header))
}

func isSealedAck(stream, key []byte) bool {
	if len(stream) <= sealedHeader {
		return false
	}
	plain, err := newGCM(key).Open(nil, nil, stream[sealedHeader+1:], stream[:sealedHeader])
	return err == nil && len(plain) > 0 && plain[0] == wireAck
}

// newGCM returns the AES-GCM cipher for a key. It ignores errors, because the keyring has already
// validated the key's length.
func newGCM(key []byte) cipher.AEAD {
	gcm, _ := NewAEAD(key)
	return gcm
}

// TestJoin returns an error unless a join address belongs to a member or accepts TCP connections.
// It does not join the address. ctx must have a deadline.
func (p *Pool) TestJoin(ctx context.Context, address string) error {
	targets, err := p.joiner.expand(ctx, address)
	if slices.ContainsFunc(p.Members(), func(m Member) bool { return m.Status != Left && slices.Contains(targets, m.AddrPort()) }) {
		return nil
	}
	deadline, _ := ctx.Deadline()
	for _, at := range targets {
		var conn net.Conn
		if conn, err = p.transport.dial(at, time.Until(deadline)); err == nil {
			return conn.Close()
		}
	}
	return err
}

// KeyDigests returns a short digest of each gossip key, the primary one first.
func (p *Pool) KeyDigests() (digests []string) {
	for _, key := range p.keyring.keys() {
		digests = append(digests, fmt.Sprintf("%.3x", sha256.Sum256(key)))
	}
	return digests
}

// Send sends an event to one member, which does not gossip it further.
func (p *Pool) Send(to netip.AddrPort, kind byte, payload []byte) error {
	return p.events.sendTo(to, kind, payload)
}
