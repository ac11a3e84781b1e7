package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/discover"
)

// Join merges this pool with the pools at the addresses. It returns the number of servers that
// responded, and the errors of the others. Err must be nil.
func (p *Pool) Join(ctx context.Context, addresses []string) (int, error) {
	before := len(p.liveAddresses())
	n, err := p.gossip.Join(ctx, addresses)
	if all := p.liveAddresses(); len(all) > before {
		// Gossip alone would take several of its long intervals.
		ctx, cancel := context.WithTimeout(ctx, introduceTimeout)
		defer cancel()
		_, _ = p.gossip.Join(ctx, all)
	}
	return n, err
}

// liveAddresses returns the gossip addresses of the other live members.
func (p *Pool) liveAddresses() []string {
	var out []string
	for _, s := range p.Members() {
		if alive(s.Member) && s.AddrPort() != p.gossip.Addr() {
			out = append(out, s.AddrPort().String())
		}
	}
	return out
}

// retryJoin joins retry_join_wan. All datacenters often share one list, so an attempt that reaches
// only local servers is repeated if other entries failed.
func (p *Pool) retryJoin(ctx context.Context) error {
	c := p.config
	if len(c.RetryJoinWAN) == 0 {
		return nil
	}
	interval := c.WAN.RetryInterval
	if interval <= 0 {
		interval = firstRetry
	}
	wait := interval
	if c.WAN.RetryMax == 0 {
		wait = min(firstRetry, interval)
	}
	for attempt := 1; ; attempt++ {
		addresses, unresolved := discover.Resolve(ctx, c.RetryJoinWAN)
		n, err := p.Join(ctx, addresses)
		err = errors.Join(unresolved, err)
		last := attempt == c.WAN.RetryMax
		switch {
		case ctx.Err() != nil:
			return nil
		case n > 0 && (err == nil || last || p.federated()):
			p.logger.Info("joined the WAN pool", "contacted", n)
			return nil
		case err == nil:
			err = errors.New("no retry_join_wan entry resolves to an address")
		}
		if last {
			return fmt.Errorf("no retry_join_wan address responded in %d attempts (retry_max_wan): %w", attempt, err)
		}
		p.logger.Warn("cannot join the WAN pool; will retry", "attempt", attempt, "retry_in", wait, "error", err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		wait = min(2*wait, interval)
	}
}

// federated reports whether the pool has a live server of another datacenter.
func (p *Pool) federated() bool {
	return slices.ContainsFunc(p.Members(), func(s Server) bool { return alive(s.Member) && s.Datacenter != p.config.Datacenter })
}

// localServers returns the wire identities of the other servers in the LAN pool, with their
// status in that pool.
func (p *Pool) localServers() []gossip.Member {
	var out []gossip.Member
	for _, m := range p.lan.Servers() {
		host := m.Tags[addressTag]
		if host == "" {
			host = m.Addr.String()
		}
		at, err := netip.ParseAddrPort(net.JoinHostPort(host, m.Tags[PortTag]))
		if err == nil && Participates(m) && m.Name != p.config.NodeName {
			wire := wireMember(m, at)
			wire.Status = m.Status
			out = append(out, wire)
		}
	}
	return out
}

// followLAN brings local servers into the pool, so that one join federates a whole datacenter. It
// also passes on their failures and removals, which the LAN pool learns first.
func (p *Pool) followLAN(ctx context.Context) {
	var tried []string
	var triedAt time.Time
	p.onChange(ctx, p.lan, func() {
		status := map[string]gossip.Status{}
		for _, m := range p.gossip.Members() {
			status[m.Name] = m.Status
		}
		var missing []string
		for _, m := range p.localServers() {
			switch inWAN := status[m.Name]; {
			case alive(m) && inWAN != gossip.Alive:
				missing = append(missing, m.AddrPort().String())
			case !alive(m) && inWAN == gossip.Alive:
				p.gossip.Probe(m.ID)
			case m.Status == gossip.Left && inWAN == gossip.Failed:
				_ = p.remove(ctx, m, false)
			}
		}
		// A large LAN pool changes constantly, and a firewall may block the WAN port.
		if slices.Sort(missing); !slices.Equal(missing, tried) || time.Since(triedAt) >= p.reconnect/2 {
			tried, triedAt = missing, time.Now()
			if len(missing) > 0 {
				_, err := p.Join(ctx, missing)
				p.logger.Debug("contacted local servers that were missing from the WAN pool", "addresses", missing, "error", err)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(scanInterval):
		}
	})
}
