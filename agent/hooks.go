package agent

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/local/portwatch"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/sys/vfs"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Hooks let tests control an agent's network, disk, clock, heap size, cache capacities, protocol
// versions and ACLs. Every field is optional.
type Hooks struct {
	// Gossip filters gossip packets and streams. If it is nil, all traffic passes.
	Gossip gossip.Filter
	// GossipAddr overrides the configured listen address of gossip.
	GossipAddr netip.AddrPort
	// Dial opens connections to server ports. Nil uses plain TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// CheckNetwork opens the connections of health checks. It may be nil.
	CheckNetwork check.Network
	// Host lists the host's listening sockets, which health checks watch to notice that a service's
	// port has closed. If it is nil, the agent asks the kernel.
	Host portwatch.Host
	// Probes sends the probes that test whether ports on other hosts are open. If it is nil, the
	// agent uses the real network.
	Probes portwatch.Network
	// Faults injects disk faults.
	Faults consensus.Faults
	// RegistryDisk replaces the file system through which the agent saves its services, its checks
	// and their results. It may be nil.
	RegistryDisk vfs.FS
	// Clock is the agent's wall clock, which provides the timestamps of Raft log entries.
	Clock wallclock.Clock
	// LiveHeap replaces the measurement of the live heap in bytes. Tests need that because all of
	// their agents share one heap. It may be nil.
	LiveHeap func() int64
	// Reconnect overrides the interval at which gossip contacts failed members.
	Reconnect time.Duration
	// Lifetime overrides three durations: how long auto_encrypt certificates are valid, how long
	// gossip remembers members that have left, and how long the HTTP API remembers ?cached
	// requests.
	Lifetime time.Duration
	// Shrink, if it is positive, is a divisor that reduces three limits: the memory for caches, the
	// number of recent state hashes that a server keeps, and the number of service consumers that
	// are recorded for one client address.
	Shrink int
	// Protocol, if it is positive, makes a server claim that it supports only this protocol version.
	Protocol int
	// Machine is called with a server's state machine before the agent uses it. It may be nil.
	Machine func(*state.Machine)
	// Needs overrides the minimum protocol versions of commands.
	Needs state.Needs
	// Enforcer overrides ACL enforcement. It may be nil.
	Enforcer replica.Enforcer
}

func (h *Hooks) host() portwatch.Host {
	if h.Host != nil {
		return h.Host
	}
	return new(portwatch.Kernel)
}

func (h *Hooks) probes() portwatch.Network {
	if h.Probes != nil {
		return h.Probes
	}
	return new(portwatch.Kernel)
}

func (h *Hooks) liveHeap() int64 {
	if h.LiveHeap != nil {
		return h.LiveHeap()
	}
	return memory.Live()
}

func (h *Hooks) shrink() int { return max(h.Shrink, 1) }

// bootID returns the boot ID of the host if a test simulates the host, and "" otherwise.
func (h *Hooks) bootID() string {
	if host, ok := h.Host.(interface{ BootID() string }); ok {
		return host.BootID()
	}
	return ""
}
