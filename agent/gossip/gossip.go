package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"
)

// Status is the state of a member, as this agent sees it. The numbers appear in the HTTP API.
type Status int

// The statuses of a member. None means that the status is unknown. A member is Leaving once it has
// announced a leave, and Left when the leave is complete. It is Failed if it stopped responding
// without a leave.
const (
	None    Status = 0
	Alive   Status = 1
	Leaving Status = 2
	Left    Status = 3
	Failed  Status = 4
)

// String returns the name of the status, such as "alive".
func (s Status) String() string {
	switch s {
	case Alive:
		return "alive"
	case Leaving:
		return "leaving"
	case Left:
		return "left"
	case Failed:
		return "failed"
	default:
		return "none"
	}
}

// Protocol versions that members announce to each other. The numbers are those that API clients
// expect; they do not describe Muster's wire formats.
const (
	ProtocolMin = 1
	ProtocolMax = 5
	ProtocolCur = 2
	DelegateMin = 2
	DelegateMax = 5
	DelegateCur = 4
)

// Roles of members, as the value of their tag "role".
const (
	RoleServer = "consul"
	RoleClient = "node"
)

// ErrNoSuchMember means that no member has the given name.
var ErrNoSuchMember = errors.New("no such member")

// ErrClosed means that the pool is closed.
var ErrClosed = errors.New("the gossip pool is closed")

// Member is an agent as the pool sees it.
type Member struct {
	Name   string
	ID     string
	Addr   netip.Addr
	Port   uint16
	Tags   map[string]string
	Status Status
	// Since is when this agent learned of the member's current status.
	Since time.Time
	// Stopping is true once the member has called [Pool.AnnounceStop]. Only servers receive that
	// announcement.
	Stopping bool
}

// IsServer reports whether the member is a server agent.
func (m *Member) IsServer() bool { return m.Tags["role"] == RoleServer }

// AddrPort returns the member's gossip address.
func (m *Member) AddrPort() netip.AddrPort { return netip.AddrPortFrom(m.Addr, m.Port) }

// Config holds the settings of a [Pool].
type Config struct {
	// Self describes this agent: its Name, ID and Tags, and the Addr and Port that it advertises.
	// Addr defaults to the address of Bind, or to a private address of the machine if Bind is a
	// wildcard. Port defaults to the bound port.
	Self Member
	// Bind is the address to listen on, for both UDP and TCP. With port 0, the kernel chooses one
	// port for both.
	Bind netip.AddrPort
	// Datacenter is this agent's datacenter. A LAN pool rejects members of other datacenters.
	Datacenter string
	// Key is the gossip encryption key, of 16, 24 or 32 bytes. If it is nil and there is no keyring
	// file, gossip is not encrypted.
	Key []byte
	// VerifyIncoming rejects incoming messages that are not encrypted, and VerifyOutgoing encrypts
	// outgoing messages. Neither has an effect without a key.
	VerifyIncoming, VerifyOutgoing bool
	// KeyringPath is the file in which the gossip keys are saved. If the file exists, it takes
	// precedence over Key. An empty path disables the file.
	KeyringPath string
	// LoneKeyPath is set for a server that forms a cluster alone. The pool saves Key there until it
	// writes the keyring file, and uses the saved key if a later start has no Key. Unlike the keyring
	// file, this file does not override a corrected Key.
	LoneKeyPath string
	// Allowed lists the networks from which members may connect. An empty list allows all networks.
	Allowed []netip.Prefix
	// Timing holds the intervals and timeouts. Zero fields take their values from [DefaultTiming].
	Timing Timing
	// ReconnectTimeout is how long a failed member stays listed and is searched for. A member can
	// override it with its tag rc_tm. Zero means 72 hours.
	ReconnectTimeout time.Duration
	// SnapshotPath is the file in which the member list is saved, so that the agent can rejoin
	// after a restart. An empty path disables the file.
	SnapshotPath string
	// RejoinAfterLeave makes the agent rejoin the members in the snapshot file even if it left the
	// pool before it stopped.
	RejoinAfterLeave bool
	// Filter lets tests delay or drop network traffic. It may be nil.
	Filter Filter
	// Event is called once for each event that a member broadcasts, including this member's own
	// events. Calls are sequential, and clock is the event's Lamport time.
	Event  func(kind byte, clock uint64, payload []byte)
	Logger *slog.Logger

	wan bool // set by OpenWAN
}

// Filter lets tests inject network faults into a pool. Its methods must be safe for concurrent use.
type Filter interface {
	// Packet decides how a packet is delivered. One copy is sent for each returned duration, after
	// that delay. An empty result drops the packet.
	Packet(from, to netip.AddrPort) []time.Duration
	// Stream returns an error to break a TCP connection between the two addresses, where from is
	// the side that dialed. It is called before the dial, and before each read and write.
	Stream(from, to netip.AddrPort) error
}

// Sockets replaces the operating system's network. If a [Filter] implements it, the pool uses
// its sockets, which lets tests run agents in virtual time.
type Sockets interface {
	Bind(at netip.AddrPort) (net.Listener, PacketConn, error)
	Dial(ctx context.Context, network, address string) (net.Conn, error)
}
