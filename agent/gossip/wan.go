package gossip

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/internal/incident"
)

// MergeFunc decides whether pool may merge with another one, given the other's live members.
// Both sides of a join call it. It may block.
type MergeFunc func(pool *Pool, remote []Member) error

// OpenWAN opens a second pool that admits servers of any datacenter and cluster, subject to
// merge. The two pools share one keyring, so cfg.Key and cfg.KeyringPath are ignored.
func (p *Pool) OpenWAN(cfg Config, merge MergeFunc) (*Pool, error) {
	// A WAN pool suspects members for longer because of their distance, and not to wait for restarts.
	cfg.Timing.RefusalGrace = cmp.Or(cfg.Timing.RefusalGrace, DefaultTiming().RefusalGrace)
	cfg.wan = true
	wan, err := newPool(cfg)
	if err != nil {
		return nil, err
	}
	wan.keyring, wan.merge = p.keyring, merge
	digest := sha256.Sum256([]byte(cfg.Self.Name))
	wan.transport.nameDigest = digest[:]
	return wan.start(cfg)
}

// Responds reports whether m, a member of some WAN pool, responds at its address. m need not be a
// member of this pool. Responds does not use a ping, because pings and acks carry pending gossip,
// which would merge the two pools.
func (p *Pool) Responds(m *Member) bool {
	conn, err := p.transport.dial(m.AddrPort(), identifyTimeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(identifyTimeout))
	if _, err := conn.Write([]byte{wireIdentify}); err != nil {
		return false
	}
	var digest [sha256.Size]byte
	_, err = io.ReadFull(conn, digest[:])
	return err == nil && digest == sha256.Sum256([]byte(m.Name))
}

const (
	// wireIdentify is the stream type of [Pool.Responds]. memberlist does not use it.
	wireIdentify = 0xE0
	// identifyTimeout is the timeout for the dial of [Pool.Responds], and again for the response.
	// It allows for one lost SYN.
	identifyTimeout = 2 * time.Second
)

// checkMerge asks the pool's [MergeFunc], if there is one, whether this pool may merge with the
// pool whose members are nodes. It returns an error to reject the merge.
func (p *Pool) checkMerge(nodes []*memberlist.Node) error {
	if p.merge == nil {
		return nil
	}
	var remote []Member
	for _, n := range nodes {
		if c, err := candidateOf(n); err == nil && n.State != memberlist.StateLeft && n.State != memberlist.StateDead {
			remote = append(remote, Member{Name: c.name, ID: c.meta.tags["id"], Addr: c.at.Addr(), Port: c.at.Port(), Tags: c.meta.tags, Status: Alive})
		}
	}
	return p.merge(p, remote)
}

// checkNetwork rejects a member of a LAN pool in a WAN pool, and the reverse.
func (i *identity) checkNetwork(m meta) error {
	switch {
	case i.wan && !m.wan:
		return incident.OtherPool.Mark(errors.New("it is in a LAN gossip pool; a WAN join needs a server's WAN gossip port (ports.serf_wan, 8302 by default)"))
	case !i.wan && m.wan:
		return incident.OtherPool.Mark(errors.New("it is in a WAN gossip pool; use join -wan, or the LAN gossip port (ports.serf_lan, 8301 by default)"))
	}
	return nil
}

// allowedKey returns the configuration key that sets [Config].Allowed, for error messages.
func (t *transport) allowedKey() string {
	if t.nameDigest != nil {
		return "serf_wan_allowed_cidrs"
	}
	return "serf_lan_allowed_cidrs"
}

// Notify wakes the pool's subscribers although no member has changed. It is for a caller that
// filters the member list, and has changed its filter.
func (p *Pool) Notify() { p.notifier.changed() }
