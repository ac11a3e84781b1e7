package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"
)

// Status is what is held of a member. The numbers are those that clients read.
type Status int

// What is held of members: nothing, that they answer, that they are about to
// leave, that they left, or that they went without a word.
const (
	None    Status = 0
	Alive   Status = 1
	Leaving Status = 2
	Left    Status = 3
	Failed  Status = 4
)

// String returns the word that people read.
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

// Versions of the protocols that members tell of each other. They are those of
// the interface that clients know, not of any wire.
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

// ErrNoSuchMember says that no member has the name.
var ErrNoSuchMember = errors.New("no such member")

// ErrClosed says that the pool is closed.
var ErrClosed = errors.New("the gossip pool is closed")

// Member is an agent as the pool sees it.
type Member struct {
	Name   string
	ID     string
	Addr   netip.Addr
	Port   uint16
	Tags   map[string]string
	Status Status
	// Since is when this agent learnt of the status.
	Since time.Time
	// Stopping is set on a server once the member has called [Pool.AnnounceStop].
	Stopping bool
}

// IsServer reports whether the member is a server agent.
func (m *Member) IsServer() bool { return m.Tags["role"] == RoleServer }

// AddrPort returns where the member gossips.
func (m *Member) AddrPort() netip.AddrPort { return netip.AddrPortFrom(m.Addr, m.Port) }

// Config is what a pool needs.
type Config struct {
	// Self is this agent: Name, ID and Tags; Addr and Port are what it
	// advertises. Without an Addr it is that of Bind, or a private one of the
	// machine; without a Port it is the bound one.
	Self Member
	// Bind is where to listen, with UDP and TCP alike. With port 0 the kernel
	// chooses one for both.
	Bind netip.AddrPort
	// Datacenter is the only one whose members are let in.
	Datacenter string
	// Key of 16, 24 or 32 bytes encrypts what is sent. Nil does not.
	Key []byte
	// VerifyIncoming refuses what is not encrypted with the key, and
	// VerifyOutgoing encrypts what is sent. Without a key both mean nothing.
	VerifyIncoming, VerifyOutgoing bool
	// KeyringPath is the file of the keys that this member had last, which go before
	// Key. Empty keeps none.
	KeyringPath string
	// Allowed are the networks that members may be in. None allows all.
	Allowed []netip.Prefix
	// Timing has the intervals. Its zeros mean [DefaultTiming].
	Timing Timing
	// ReconnectTimeout is how long failed members are kept and tried again,
	// unless their own tag rc_tm says otherwise. Zero means 72 hours.
	ReconnectTimeout time.Duration
	// SnapshotPath is the file of the members known last. Empty keeps none.
	SnapshotPath string
	// RejoinAfterLeave joins the members of the file even if this agent left
	// before it ended.
	RejoinAfterLeave bool
	// Filter stands between the pool and the network, for tests. Nil passes all.
	Filter Filter
	// Event is called once for every event that a member broadcast, this one
	// included, one at a time, with the time of the pool's clock. Nil drops them.
	Event func(kind byte, clock uint64, payload []byte)
	// Lookup returns the addresses of a host name. Nil asks the system.
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	// Logger gets what is worth reading.
	Logger *slog.Logger

	wan bool // set by OpenWAN
}

// Filter stands between a pool and the network, for tests. Its methods are
// called by many at once.
type Filter interface {
	// Packet says what becomes of a packet: it is sent once for each duration
	// returned, that much later. None loses it.
	Packet(from, to netip.AddrPort) []time.Duration
	// Stream says why a stream that from opened to to is cut, or nil. It is
	// asked at its opening and at each read and write.
	Stream(from, to netip.AddrPort) error
}

// Sockets replaces the operating system's network. If a [Filter] implements it, the pool uses
// its sockets, which lets tests run agents in virtual time.
type Sockets interface {
	Bind(at netip.AddrPort) (net.Listener, PacketConn, error)
	Dial(ctx context.Context, network, address string) (net.Conn, error)
}
