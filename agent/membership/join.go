package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/discover"
	"github.com/muster-sd/muster/kv/mvcc"
)

// PhraseJoined is what people search logs for. It does not change.
const PhraseJoined = "Join cluster completed"

// firstRetry is the pause after the first attempt to join; it doubles up to
// retry_interval.
const firstRetry = time.Second

// Joiner has this agent join others: those that its configuration names, and those that
// a client names. It also takes out members that failed.
type Joiner struct {
	Config    *config.Config
	Inspector *Inspector
	Logger    *slog.Logger
}

// Run finds the pool that the configuration names, over and over until one of its members
// answered, which is told to joined. The error of the first attempt is told to searched:
// all addresses were tried by then. Without any, none has failed.
func (j *Joiner) Run(ctx context.Context, searched func(error), joined func()) error {
	c := j.Config
	if len(c.RetryJoin) == 0 {
		searched(nil)
		return nil
	}
	wait := c.RetryInterval
	if c.RetryMax == 0 {
		// Agents that start together miss each other by a moment: the first tries
		// come soon.
		wait = min(firstRetry, c.RetryInterval)
	}
	for attempt := 1; ; attempt++ {
		addresses, lookupErr := discover.Resolve(ctx, c.RetryJoin)
		if lookupErr != nil && ctx.Err() == nil {
			j.Logger.Error("Cannot look up addresses to join", "error", lookupErr)
		}
		n, err := 0, errNothingToJoin
		if len(addresses) > 0 {
			n, err = j.Inspector.Members.Join(ctx, addresses)
		}
		if attempt == 1 {
			searched(errors.Join(err, lookupErr))
		}
		// The list may name this agent's own address, which always answers.
		if n > 0 && !gossip.IsRefusal(err) {
			j.Logger.Info(PhraseJoined, "contacted", n)
			joined()
			return nil
		}
		if ctx.Err() != nil {
			return nil
		}
		if c.RetryMax > 0 && attempt >= c.RetryMax {
			return fmt.Errorf("no retry_join address responded in %d attempts (retry_max): %w", attempt, err)
		}
		j.Logger.Warn("Join cluster failed, will retry", "attempt", attempt, "retry_in", wait, "error", err)
		if pauseFor(ctx, wait) != nil {
			return nil
		}
		wait = min(2*wait, c.RetryInterval)
	}
}

// errNothingToJoin says that an attempt had nobody to ask.
var errNothingToJoin = errors.New("no retry_join entry resolves to an address")

// Join makes the agent a member of the pool that an address belongs to.
func (j *Joiner) Join(ctx context.Context, address string, wan bool) error {
	var err error
	switch {
	case address == "":
		err = errors.New("an address is missing")
	case wan && !j.Config.Server:
		return errors.New("WAN federation disabled: this agent is not a server")
	case wan && j.Config.Ports.SerfWAN <= 0:
		return errors.New("WAN federation disabled")
	case wan:
		if j.isOwn(withPort(address, j.Config.Ports.SerfWAN), j.Config.Ports.SerfWAN) {
			return nil
		}
		err = errWANLater
	default:
		if err = j.join(ctx, address); err != nil {
			return fmt.Errorf("1 error occurred:\n\t* %w\n\n", err)
		}
		return nil
	}
	return fmt.Errorf("1 error occurred:\n\t* Failed to join %s: %w\n\n", address, err)
}

// errWANLater says that other datacenters cannot be joined in this version.
var errWANLater = errors.New("joining other datacenters is not supported in this version of Muster")

// join makes the agent a member of the pool that an address belongs to. It does
// not call a success what ends as soon as both sides know that they are of two
// clusters: a server that has begun just now may not have told that yet.
func (j *Joiner) join(ctx context.Context, address string) error {
	j.Inspector.awaitCluster(ctx)
	j.Inspector.Members.Cluster.Tell()
	began := time.Now()
	if _, err := j.Inspector.Members.Join(ctx, []string{address}); err != nil {
		return err
	}
	if err := j.Inspector.findStranger(ctx, began); err != nil {
		return fmt.Errorf("Failed to join %s: %w", address, err)
	}
	return nil
}

// withPort is an address with a port: its own if it has one.
func withPort(address string, port int) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(port))
}

// isOwn reports whether an address is that of the agent's own pool.
func (j *Joiner) isOwn(address string, port int) bool {
	host, number, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	// Settings that switch a port off are shown to clients as 16 bits too.
	if n, err := strconv.ParseUint(number, 10, 16); err != nil || uint16(n) != uint16(port) {
		return false
	}
	if strings.EqualFold(host, j.Config.NodeName) {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && (ip == j.Config.AdvertiseAddr || ip == j.Config.AdvertiseAddrWAN || ip == j.Config.BindAddr)
}

// ForceLeave makes a member that failed one that left. One that is alive stays
// what it is.
func (j *Joiner) ForceLeave(ctx context.Context, node string, wan, prune bool) error {
	unknown := &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("agent: No node found with name '%s'", node)}
	name := node
	if wan {
		// Of the pool of all datacenters this server sees its own part.
		dot := strings.LastIndexByte(node, '.')
		if dot < 0 || node[dot+1:] != j.Config.Datacenter {
			return unknown
		}
		name = node[:dot]
	}
	pool := j.Inspector.Members.Pool
	for _, m := range pool.Members() {
		if m.Name != name || wan && !m.IsServer() {
			continue
		}
		if m.ID == j.Inspector.Members.ID || m.Status == gossip.Alive {
			j.Logger.Warn("force-leave has no effect: the member is alive. Stop it first, or run muster leave on it",
				"member", m.Name, "address", netip.AddrPortFrom(m.Addr, m.Port))
			return nil
		}
		err := pool.ForceLeave(ctx, name, prune)
		if errors.Is(err, gossip.ErrNoSuchMember) {
			return nil // it went while it was looked for
		}
		return err
	}
	return unknown
}
