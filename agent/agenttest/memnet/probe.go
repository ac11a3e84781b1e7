package memnet

import (
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/local/portwatch"
)

// ContainerSubnets implements [portwatch.Network]. A simulated host has no container subnets, so a
// test must enable probes with the setting check_probe_cidrs.
func (h *Host) ContainerSubnets() ([]netip.Prefix, error) { return nil, nil }

// CanProbe implements [portwatch.Network].
func (h *Host) CanProbe() error { return nil }

// Probe implements [portwatch.Network]. It takes no time.
func (h *Host) Probe(probes []portwatch.Probe, _ time.Duration) {
	defer h.lock()()
	n := h.network
	for i := range probes {
		p := &probes[i]
		switch l := n.listeners[p.Target]; {
		case h.dead:
			p.Reply = portwatch.NotSent
		case time.Now().Before(n.downUntil(h, n.owner(p.Target))):
			p.Reply = portwatch.Silent
		case l == nil || l.host.dead:
			p.Reply = portwatch.Refused
		default:
			p.Reply = portwatch.Open
		}
	}
}
