package memnet

import (
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/internal/listeners"
)

// ContainerSubnets implements [listeners.Network]. A simulated host has no container subnets, so a
// test must enable probes with the setting check_probe_cidrs.
func (h *Host) ContainerSubnets() ([]netip.Prefix, error) { return nil, nil }

// CanProbe implements [listeners.Network].
func (h *Host) CanProbe() error { return nil }

// Probe implements [listeners.Network]. It takes no time.
func (h *Host) Probe(probes []listeners.Probe, _ time.Duration) {
	defer h.lock()()
	n := h.network
	for i := range probes {
		p := &probes[i]
		switch l := n.listeners[p.Target]; {
		case h.dead:
			p.Reply = listeners.NotSent
		case time.Now().Before(n.downUntil(h, n.owner(p.Target))):
			p.Reply = listeners.Silent
		case l == nil || l.host.dead:
			p.Reply = listeners.Refused
		default:
			p.Reply = listeners.Open
		}
	}
}
