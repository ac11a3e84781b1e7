package wan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
)

// Join merges this pool with the pools at the addresses. It returns the number of servers that
// responded, and the errors of the others. It must not be called if [Pool.Err] returns an error.
func (p *Pool) Join(ctx context.Context, addresses []string) (int, error) {
	before := len(p.liveAddresses())
	n, err := p.gossip.Join(ctx, addresses)
	if all := p.liveAddresses(); len(all) > before {
		// Exchange state with every member directly. Gossip alone would take several intervals,
		// which are long in a WAN pool.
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

// retryJoin joins the retry_join_wan addresses, and retries until it succeeds. All datacenters
// often share one list, which then includes the local servers. An attempt that reaches only local
// servers is therefore repeated if other entries failed.
func (p *Pool) retryJoin(ctx context.Context) error {
	c := p.config
	if len(c.RetryJoinWAN) == 0 {
		return nil
	}
	retry := autojoin.Retry{Entries: c.RetryJoinWAN, Clouds: p.clouds, Interval: c.WAN.RetryInterval, Max: c.WAN.RetryMax, Failed: func(attempt int, delay time.Duration, err error) {
		p.logger.Warn("cannot join the WAN pool; will retry", "attempt", attempt, "retry_in", delay, "error", err, incident.WAN.Begins(""))
	}}
	err := retry.Run(ctx, func(attempt int, addresses []string, lookupErr error) (bool, error) {
		n, err := p.Join(ctx, addresses)
		if err = errors.Join(lookupErr, err); n > 0 && ctx.Err() == nil && (err == nil || attempt == retry.Max || p.federated()) {
			p.logger.Info("joined the WAN pool", "contacted", n, incident.WAN.Ends(""))
			return true, nil
		}
		return false, cmp.Or(err, errors.New("no retry_join_wan entry resolves to an address"))
	})
	if err != nil {
		return fmt.Errorf("no retry_join_wan address responded in %d attempts (retry_max_wan): %w", retry.Max, err)
	}
	return nil
}

// stayJoined joins the retry_join_wan addresses again while some datacenter is unreachable, because
// its servers may have new addresses.
func (p *Pool) stayJoined(ctx context.Context) {
	retry := autojoin.Retry{Entries: p.config.RetryJoinWAN, Clouds: p.clouds, Interval: p.config.WAN.RetryInterval}
	retry.Repeat(ctx, p.logger, p.gossip.MissesDatacenter, p.gossip.Rejoin)
}

// federated reports whether the pool has a live server of another datacenter.
func (p *Pool) federated() bool {
	return slices.ContainsFunc(p.Members(), func(s Server) bool { return alive(s.Member) && s.Datacenter != p.config.Datacenter })
}

// localServers returns the other servers of the LAN pool as they would appear in the WAN pool (see
// [wireMember]), but with their status in the LAN pool.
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

// followLAN joins the servers of the LAN pool to the WAN pool, so that one WAN join federates a
// whole datacenter. It also applies their failures and leaves to the WAN pool, because the LAN pool
// detects those sooner.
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
		// Limit the retries for an unchanged list. This function runs constantly in a large LAN
		// pool, and the joins may keep failing because a firewall blocks the WAN port.
		if slices.Sort(missing); !slices.Equal(missing, tried) || time.Since(triedAt) >= p.reconnect/2 {
			tried, triedAt = missing, time.Now()
			if len(missing) > 0 {
				_, err := p.Join(ctx, missing)
				p.logger.Debug("contacted local servers that were missing from the WAN pool", "addresses", missing, "error", err)
			}
		}
		backoff.Sleep(ctx, scanInterval)
	})
}
