package gossip

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"
)

// Kinds of messages of ours, as their first byte. The numbers cross the wire:
// never reuse, never renumber.
const (
	// kindLeave: an incarnation of a member leaves, or is declared to have left.
	kindLeave byte = 1
	// kindAlive: an incarnation of a member contradicts all that was said before.
	kindAlive byte = 2
	// kindEvent is an event of a member's user.
	kindEvent byte = 3
	// kindProbeRequest: a server asks others to look at a member whose connection broke.
	kindProbeRequest byte = 4
	// kindReport: a server found the port of an incarnation of a member closed.
	kindReport byte = 5
	// kindHeard: a member heard an incarnation of a member after all reports so far.
	kindHeard byte = 6
	// kindWitnessRequest: a server asks whether a member is reachable. Only earlier releases send it.
	kindWitnessRequest byte = 7
	// kindSilent: a server reports a member as unresponsive. Only earlier releases send it.
	// The member refutes it; all others leave the decision to memberlist.
	kindSilent byte = 8
	// kindLeaveAck: a member took over that an incarnation of another has left.
	kindLeaveAck byte = 9
	// kindCluster: an incarnation of a member belongs to the cluster that from names.
	kindCluster byte = 10
	// kindKeyQuestion: a member asks another for its gossip keys, or to change them.
	kindKeyQuestion byte = 11
	// kindKeyAnswer is the answer to that.
	kindKeyAnswer byte = 12
	// kindNotice is an event for one member, outside the clock and the log of events. Releases before 0.7 reject it.
	kindNotice byte = 13
)

// Flags of a leave.
const (
	// leaveOwn: it is the member itself that says so.
	leaveOwn byte = 1 << iota
	// leaveFinal: it has left and answers no longer.
	leaveFinal
	// leavePrune: it is not to be listed any more.
	leavePrune
)

// message is any of ours. Which fields count depends on the kind.
type message struct {
	kind byte
	// time is that of the sender's clock, which runs ahead of all it has heard.
	time uint64
	// name and incarnation are whom the message is about, or whose event it is.
	name        string
	incarnation uint64
	// from is the member that says so, or what is said.
	from  string
	flags byte
	// id tells events of one time apart.
	id      uint64
	event   byte
	payload []byte
}

// encode returns the bytes of a message.
func (m message) encode() []byte {
	b := append(make([]byte, 0, 64+len(m.payload)), m.kind)
	b = binary.AppendUvarint(b, m.time)
	b = appendString(b, m.name)
	b = binary.BigEndian.AppendUint64(b, m.incarnation)
	switch m.kind {
	case kindLeave:
		b = append(b, m.flags)
	case kindProbeRequest, kindReport, kindHeard, kindWitnessRequest, kindSilent, kindLeaveAck, kindCluster:
		b = appendString(b, m.from)
	case kindEvent, kindNotice:
		b = binary.BigEndian.AppendUint64(b, m.id)
		b = append(b, m.event)
		b = appendBytes(b, m.payload)
	case kindKeyQuestion, kindKeyAnswer:
		b = binary.BigEndian.AppendUint64(b, m.id)
		b = appendBytes(b, m.payload)
	}
	return b
}

// decodeMessage reads what encode wrote. It keeps nothing of b.
func decodeMessage(b []byte) (message, error) {
	r := reader{b: b}
	m := message{kind: r.byte(), time: r.time(), name: r.name(), incarnation: r.fixed64()}
	switch m.kind {
	case kindLeave:
		m.flags = r.byte()
		if m.flags&^(leaveOwn|leaveFinal|leavePrune) != 0 {
			r.fail(fmt.Errorf("leave message has unknown flags %#x", m.flags))
		}
	case kindAlive:
	case kindProbeRequest, kindReport, kindHeard, kindWitnessRequest, kindSilent, kindLeaveAck, kindCluster:
		m.from = r.name()
	case kindEvent, kindNotice:
		m.id = r.fixed64()
		m.event = r.byte()
		m.payload = append([]byte{}, r.bytes(MaxEvent)...)
	case kindKeyQuestion, kindKeyAnswer:
		m.id = r.fixed64()
		m.payload = append([]byte{}, r.bytes(maxKeyPayload)...)
	default:
		r.fail(fmt.Errorf("unknown message type %d", m.kind))
	}
	if err := r.end(); err != nil {
		return message{}, fmt.Errorf("cannot read a message: %w", err)
	}
	return m, nil
}

// stateFormat is the first byte of what members tell each other in an exchange
// besides memberlist's own state:
//
//	[form 1][clock][name][incarnation 8][number][shared]...
const stateFormat = 1

// exchange is that state: who sends it, and all that memberlist does not know.
type exchange struct {
	clock       uint64
	name        string
	incarnation uint64
	members     []sharedMember
}

// sharedMember is what is told of a member that is gone, or of which something was
// said.
type sharedMember struct {
	name    string
	addr    netip.Addr
	port    uint16
	meta    []byte
	status  Status
	age     time.Duration
	leaveAt uint64
	aliveAt uint64
	flags   byte
}

// encode returns the bytes of an exchange.
func (e exchange) encode() []byte {
	b := append(make([]byte, 0, 64+len(e.members)*128), stateFormat)
	b = binary.AppendUvarint(b, e.clock)
	b = appendString(b, e.name)
	b = binary.BigEndian.AppendUint64(b, e.incarnation)
	b = binary.AppendUvarint(b, uint64(len(e.members)))
	for i := range e.members {
		s := &e.members[i]
		b = appendString(b, s.name)
		b = appendBytes(b, s.addr.AsSlice())
		b = binary.BigEndian.AppendUint16(b, s.port)
		b = appendBytes(b, s.meta)
		b = append(b, byte(s.status))
		b = appendDuration(b, s.age)
		b = binary.AppendUvarint(b, s.leaveAt)
		b = binary.AppendUvarint(b, s.aliveAt)
		b = append(b, s.flags)
	}
	return b
}

// decodeExchange reads what encode wrote.
func decodeExchange(b []byte) (exchange, error) {
	r := reader{b: b}
	if form := r.byte(); r.err == nil && form != stateFormat {
		return exchange{}, fmt.Errorf("cannot read the state of a member: format %d is not supported; expected %d", form, stateFormat)
	}
	e := exchange{clock: r.time(), name: r.name(), incarnation: r.fixed64()}
	n := r.uvarint()
	if n > maxShared {
		r.fail(fmt.Errorf("the state lists %d departed members; the limit is %d", n, maxShared))
	}
	for i := uint64(0); i < n && r.err == nil; i++ {
		e.members = append(e.members, r.shared())
	}
	if err := r.end(); err != nil {
		return exchange{}, fmt.Errorf("cannot read the state of a member: %w", err)
	}
	return e, nil
}

func (r *reader) shared() sharedMember {
	s := sharedMember{name: r.name()}
	if raw := r.bytes(16); r.err == nil {
		addr, ok := netip.AddrFromSlice(raw)
		if !ok {
			r.fail(fmt.Errorf("invalid address length of %d bytes", len(raw)))
		}
		s.addr = addr.Unmap()
	}
	s.port = uint16(r.byte())<<8 | uint16(r.byte())
	s.meta = append([]byte{}, r.bytes(maxMeta)...)
	s.status = Status(r.byte())
	s.age = r.duration()
	s.leaveAt, s.aliveAt = r.time(), r.time()
	s.flags = r.byte()
	if r.err == nil && (s.status < Alive || s.status > Failed) {
		r.fail(fmt.Errorf("unknown member status %d", s.status))
	}
	return s
}
