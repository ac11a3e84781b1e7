package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/mvcc"
)

// PhraseJoined is a stable log phrase. Operators search logs for it, so it must not change.
const PhraseJoined = "Join cluster completed"

// Joiner joins the addresses in retry_join, and those that operators request. It also handles
// force-leave requests.
type Joiner struct {
	Config    *config.Config
	Inspector *Inspector
	WAN       *wan.Pool
	Clouds    autojoin.Clouds
	Logger    *slog.Logger
	// Witness performs an operator's join of the LAN pool by calling join. Such a join ends a client
	// agent's refusal of outdated servers. Witness is a client agent's witness.Witness, or a server's
	// witness.Responder.
	Witness interface{ Join(join func() error) error }

	joined atomic.Bool // set once Run has joined a member
}

// Run joins the retry_join addresses, and retries until a member responds. After each attempt,
// which tries all addresses, it calls searched with the attempt's error. It calls joined after the
// successful attempt.
func (j *Joiner) Run(ctx context.Context, searched func(error), joined func()) error {
	c := j.Config
	if len(c.RetryJoin) == 0 {
		searched(nil)
		return nil
	}
	retry := autojoin.Retry{Entries: c.RetryJoin, Clouds: j.Clouds, Interval: c.RetryInterval, Max: c.RetryMax, Failed: func(attempt int, delay time.Duration, err error) {
		j.Logger.Warn("Join cluster failed, will retry", "attempt", attempt, "retry_in", delay, "error", err, incident.Join.Attr())
	}}
	err := retry.Run(ctx, func(_ int, addresses []string, lookupErr error) (bool, error) {
		if lookupErr != nil && ctx.Err() == nil {
			j.Logger.Error("Cannot look up addresses to join", "error", lookupErr)
		}
		n, err := 0, errNothingToJoin
		if len(addresses) > 0 {
			n, err = j.Inspector.Members.Join(ctx, addresses)
		}
		searched(errors.Join(err, lookupErr))
		// The address list may name this agent's own address, which always responds. An attempt
		// therefore also fails if another agent has refused the join, and, with bootstrap_expect,
		// if only this agent has responded.
		if n == 0 || gossip.IsRefusal(err) {
			return false, cmp.Or(errors.Join(lookupErr, err), errNothingToJoin)
		}
		other := func(m gossip.Member) bool { return m.ID != j.Inspector.Members.ID && m.Status == gossip.Alive }
		if c.BootstrapExpect > 1 && !slices.ContainsFunc(j.Inspector.Members.Pool.Members(), other) {
			return false, cmp.Or(errors.Join(lookupErr, err), incident.NoResponse.Mark(errors.New("only this agent responded")))
		}
		j.Logger.Info(PhraseJoined, "contacted", n)
		j.joined.Store(true)
		joined()
		return true, nil
	})
	if err != nil {
		return fmt.Errorf("no retry_join address responded in %d attempts (retry_max): %w", c.RetryMax, err)
	}
	return nil
}

// StayJoined joins the retry_join addresses again whenever the agent has lost contact with the
// servers, until ctx is canceled.
func (j *Joiner) StayJoined(ctx context.Context) error {
	retry := autojoin.Retry{Entries: j.Config.RetryJoin, Clouds: j.Clouds, Interval: j.Config.RetryInterval}
	retry.Repeat(ctx, j.Logger, j.lostServers, j.Inspector.Members.Rejoin)
	return nil
}

// lostServers reports whether the agent should try its join addresses again. That is the case if a
// client agent knows no live server, or if a server sees no quorum of live voters.
func (j *Joiner) lostServers() bool {
	m := j.Inspector.Members
	if m.Leaving() || (j.Config.Server && m.seesQuorum()) || (!j.Config.Server && !m.ShouldSeekServer()) {
		return false
	}
	return j.joined.Load() || m.MissesDatacenter() // the first join of a new agent is left to Run
}

// seesQuorum reports whether a majority of the Raft voters are alive in the gossip pool.
func (m *Members) seesQuorum() bool {
	voters, live := consensus.Voters(m.Peers()), 0
	for _, id := range voters {
		if server, _ := m.Server(id); server.Status == gossip.Alive {
			live++
		}
	}
	return live > len(voters)/2
}

var errNothingToJoin = incident.Unresolved.Mark(errors.New("no retry_join entry resolves to an address"))

// Join handles an operator's request to join the agent at an address. If wan is true, it joins the
// WAN pool instead of the LAN pool.
func (j *Joiner) Join(ctx context.Context, address string, wan bool) error {
	var err error
	switch {
	case address == "":
		err = errors.New("Failed to join : an address is missing")
	case !wan:
		err = j.join(ctx, address)
	case j.WAN.Err() != nil:
		return j.WAN.Err()
	default:
		_, err = j.WAN.Join(ctx, []string{address})
	}
	if err != nil {
		return fmt.Errorf("1 error occurred:\n\t* %w\n\n", err)
	}
	return nil
}

// join joins the LAN pool of the agent at an address, and then checks that both sides belong to the
// same cluster. A server that was just bootstrapped may not have announced its cluster ID yet.
// Without the check, the join would report success, and the two sides would drop each other a
// moment later.
func (j *Joiner) join(ctx context.Context, address string) error {
	j.Inspector.awaitCluster(ctx)
	j.Inspector.Members.Cluster.Announce()
	began := time.Now()
	join := func() error {
		_, err := j.Inspector.Members.JoinAnyHistory(ctx, []string{address})
		return err
	}
	if err := j.Witness.Join(join); err != nil {
		return err
	}
	if err := j.Inspector.findForeignServer(ctx, began); err != nil {
		return fmt.Errorf("Failed to join %s: %w", address, err)
	}
	return nil
}

// ForceLeave marks a failed member as left. It has no effect on a live member. If wan is true, node
// has the form NODE.DATACENTER, and only the WAN pool is affected. Otherwise a server is removed
// from both pools.
func (j *Joiner) ForceLeave(ctx context.Context, node string, wan, prune bool) error {
	forceLeave := j.forceLeaveLAN
	if wan {
		forceLeave = j.WAN.ForceLeave
	}
	m, err := forceLeave(ctx, node, prune)
	switch {
	case m.Name == "":
		return &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("agent: No node found with name '%s'", node)}
	case m.Status == gossip.Alive:
		j.Logger.Warn("force-leave has no effect: the member is alive. Stop it first, or run muster leave on it",
			"member", m.Name, "address", m.AddrPort())
	case !errors.Is(err, gossip.ErrNoSuchMember): // otherwise the member was removed concurrently
		return err
	}
	return nil
}

// forceLeaveLAN forces a member of the LAN pool to leave. It returns the member's entry from before
// the change, or the zero value if there is no such member.
func (j *Joiner) forceLeaveLAN(ctx context.Context, node string, prune bool) (gossip.Member, error) {
	pool := j.Inspector.Members.Pool
	for _, m := range pool.Members() {
		if m.Name != node {
			continue
		}
		if m.ID == j.Inspector.Members.ID || m.Status == gossip.Alive {
			return m, nil
		}
		if m.IsServer() {
			_, _ = j.WAN.ForceLeave(ctx, node+"."+j.Config.Datacenter, prune) // the server may not be in the WAN pool
		}
		return m, pool.ForceLeave(ctx, node, prune)
	}
	return gossip.Member{}, nil
}
