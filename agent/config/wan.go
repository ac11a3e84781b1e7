package config

import (
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/internal/incident"
)

// WAN configures the gossip pool of the servers of all datacenters. See also the fields
// Ports.SerfWAN, AdvertiseAddrWAN and RetryJoinWAN of [Config].
type WAN struct {
	// Required is true if the agent must not start without the WAN pool. It is set if the user
	// configured the pool's port, its bind address or servers to join.
	Required         bool
	BindAddr         netip.Addr
	Allowed          []netip.Prefix // if empty, any address may gossip
	RetryInterval    time.Duration
	RetryMax         int // zero is unlimited
	ReconnectTimeout time.Duration
	Gossip           GossipTiming
}

func (r *resolver) wanPool() {
	c := r.out
	c.WAN = WAN{
		Required:         r.isUserSet("ports.serf_wan") || r.text("serf_wan") != "" || len(c.RetryJoinWAN) > 0,
		BindAddr:         r.address("serf_wan"),
		Allowed:          r.networks("serf_wan_allowed_cidrs"),
		RetryInterval:    r.duration("retry_interval_wan"),
		RetryMax:         r.number("retry_max_wan"),
		ReconnectTimeout: r.duration("reconnect_timeout_wan"),
		Gossip: GossipTiming{
			GossipInterval: r.duration("gossip_wan.gossip_interval"),
			ProbeInterval:  r.duration("gossip_wan.probe_interval"),
			ProbeTimeout:   r.duration("gossip_wan.probe_timeout"),
			GossipNodes:    r.number("gossip_wan.gossip_nodes"),
			SuspicionMult:  r.number("gossip_wan.suspicion_mult"),
			RetransmitMult: r.number("gossip_wan.retransmit_mult"),
		},
	}
	if r.text("serf_wan") == "" {
		c.WAN.BindAddr = c.BindAddr
	}
	switch {
	case len(r.list("retry_join_wan")) == 0:
	case !c.Server:
		r.noteAs(incident.ConfigIgnored, "retry_join_wan", " has no effect: it applies only to servers")
	case c.Ports.SerfWAN <= 0:
		r.noteAs(incident.ConfigIgnored, "retry_join_wan", " has no effect: ports.serf_wan = %d disables WAN federation", c.Ports.SerfWAN)
	}
	if own := c.AdvertiseAddrWAN; c.Server && c.Ports.SerfWAN > 0 && own.IsValid() && len(c.WAN.Allowed) > 0 &&
		!slices.ContainsFunc(c.WAN.Allowed, func(p netip.Prefix) bool { return p.Contains(own) }) {
		r.note("serf_wan_allowed_cidrs", " does not include this server's own address %s (see advertise_addr_wan), so WAN gossip cannot start", own)
	}
}
