package recovery

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/backoff"
)

// Outcome says what a server that is prepared for a recovery does after [Turn.Await] returns.
type Outcome int

const (
	// Recover starts a new cluster from this server's data, with this server as its only voter.
	Recover Outcome = iota
	// Cancel abandons the recovery, and starts the server normally with any Raft data that it has.
	// No Raft data and no snapshot is deleted. A server with recovery.snap renames that file, and
	// joins the running cluster as an empty server.
	Cancel
	// Yield starts the server without its Raft data, because another server has performed the
	// recovery. This server then joins the recovered cluster. It renames its Raft directory instead
	// of deleting it.
	Yield
)

// Wait describes why a server that is prepared for a recovery has not begun it yet.
type Wait struct {
	// Reason says why the server waits, and Fix what the operator can do. Neither names a server,
	// so they may be shown without authorization.
	Reason, Fix string
	// Servers lists the servers that delay the recovery, by node name, or by ID if the name is
	// unknown.
	Servers string
}

var (
	waitLooking = Wait{Reason: "it looks for a running cluster first", Fix: "This takes three seconds."}
	waitNewer   = Wait{Reason: "another prepared server has newer data, or has begun the recovery", Fix: "This server joins that one once it leads. If it does not, read its log."}
	waitSilent  = Wait{Reason: "a running server does not respond on its server port, and may have a leader", Fix: "Check the firewall and the TLS settings, or stop that server."}
	waitLeader  = Wait{Reason: "a running server has a leader", Fix: "If the cluster works, let this server reach the leader. Otherwise stop the remaining servers."}
	waitQuorum  = Wait{Reason: "a quorum of the voters is running, and may elect a leader", Fix: "If they cannot elect one, stop them."}
	waitListed  = Wait{Reason: "peers.json lists a server that may have newer data",
		Fix: "Start that server with the same file and release. If it is lost, remove it from the file on all servers, and restart them."}
	waitNoData = Wait{Reason: "none of the servers in peers.json has Raft data", Fix: "List a server that has data, or remove the file and recover from a snapshot."}
)

func (w Wait) on(servers ...string) Wait {
	slices.Sort(servers)
	w.Servers = strings.Join(servers, ", ")
	return w
}

// TurnPool is the part of the gossip pool that a [Turn] uses.
type TurnPool interface {
	Self() gossip.Member
	Servers() []gossip.Member
	SetTags(tags map[string]string) error
}

// Announce sets this server's [gossip.RecoveringTag] to value, or removes the tag if value is empty.
func Announce(pool TurnPool, value string) error {
	tags := maps.Clone(pool.Self().Tags)
	tags[gossip.RecoveringTag] = value
	if value == "" {
		delete(tags, gossip.RecoveringTag)
	}
	return pool.SetTags(tags)
}

// Turn decides whether a server that an operator has prepared for a recovery may begin it.
type Turn struct {
	// ID is this server's node ID. Rank says how recent its data is. Listed holds the node IDs that
	// the operator has written into its peers.json.
	ID        string
	Rank      Rank
	Listed    []string
	Pool      TurnPool
	Inspector Inspector
	// Searching is closed once the agent has begun to contact its join addresses, and so can find a
	// running cluster.
	Searching <-chan struct{}
	Logger    *slog.Logger

	waiting atomic.Pointer[Wait]
	newer   map[string]bool // the prepared servers whose data was newer than this server's
}

// Waiting returns the reason why the recovery has not begun yet.
func (t *Turn) Waiting() Wait {
	if w := t.waiting.Load(); w != nil {
		return *w
	}
	return waitLooking
}

// Await blocks until the server may recover, or until it finds a running cluster. It returns
// Recover once searchTime has passed without any reason to delay the recovery. If it finds a
// cluster with a leader, it returns Cancel or Yield, together with that leader. It looks for other
// servers at the addresses of its last known gossip members and in retry_join.
func (t *Turn) Await(ctx context.Context) (Outcome, gossip.Member, error) {
	if err := Announce(t.Pool, t.Rank.tag()); err != nil {
		return Cancel, gossip.Member{}, fmt.Errorf("cannot announce the prepared recovery: %w", err)
	}
	t.Logger.Info("this server is prepared for a recovery, and looks for a running cluster first")
	select {
	case <-t.Searching:
	case <-ctx.Done():
	}
	t.newer = map[string]bool{}
	var logged time.Time
	for clear := time.Now(); backoff.Sleep(ctx, tick); {
		servers := t.Pool.Servers()
		running := Poll(ctx, statusTimeout, liveOthers(servers, t.ID, func(m gossip.Member) bool { return m.Tags[gossip.RecoveringTag] == "" }), t.Inspector.RecoveryStatus)
		if leader, ok := findLeader(servers, running); ok {
			return t.outcomeWithLeader(leader, servers, running[leader.ID]), leader, nil
		}
		wait := t.waitReason(servers, running)
		if wait != waitLooking && ctx.Err() == nil {
			if clear = time.Now(); wait != t.Waiting() || time.Since(logged) >= repeatInterval {
				logged = clear
				t.Logger.Warn("the recovery waits, because "+wait.Reason, "servers", wait.Servers, "fix", wait.Fix)
			}
		}
		if t.waiting.Store(&wait); time.Since(clear) >= searchTime && ctx.Err() == nil {
			begun := t.Rank
			begun.begun = true
			return Recover, gossip.Member{}, Announce(t.Pool, begun.tag())
		}
	}
	return Cancel, gossip.Member{}, ctx.Err()
}

func findLeader(servers []gossip.Member, running map[string]Status) (gossip.Member, bool) {
	for _, m := range servers {
		if s := running[m.ID]; m.Status == gossip.Alive && s.Leader == m.ID && s.Cluster != "" && s.Cluster == m.Tags[gossip.ClusterTag] {
			return m, true
		}
	}
	return gossip.Member{}, false
}

// outcomeWithLeader decides how this server starts after it has found a leader. It returns Yield,
// with which the server gives up its data, only if all of these conditions are met:
//
//   - The leader's cluster was created by a recovery.
//   - That cluster does not list this server as a voter.
//   - A server of that cluster has announced newer data than this server's. Alternatively,
//     peers.json lists a server of that cluster, and the recovery is later than this server's data.
func (t *Turn) outcomeWithLeader(leader gossip.Member, servers []gossip.Member, status Status) Outcome {
	recovered := leader.Recovered()
	if recovered.IsZero() || slices.Contains(status.Voters, t.ID) {
		return Cancel
	}
	for _, m := range servers {
		listed := slices.Contains(t.Listed, m.ID) && recovered.Unix() > t.Rank.At
		if m.Tags[gossip.ClusterTag] == status.Cluster && (t.newer[m.ID] || listed) {
			return Yield
		}
	}
	return Cancel
}

// waitReason returns the first reason why this server must not begin its recovery yet, or
// waitLooking if there is none. The reasons are:
//   - Another prepared server has newer data, or has already begun to recover.
//   - A live server does not respond, or has a leader. The cluster may still work.
//   - Enough voters are running to form a quorum. They may be about to elect a leader.
//   - peers.json lists a server that is not prepared, and that may have Raft data. It may have
//     acknowledged writes that this server lacks.
//   - No server has data to recover from.
func (t *Turn) waitReason(servers []gossip.Member, running map[string]Status) Wait {
	ranks, names := map[string]Rank{t.ID: t.Rank}, map[string]string{}
	var begun, silent, following []string
	for _, m := range servers {
		names[m.ID] = m.Name
		switch s, responded := running[m.ID]; {
		case m.Status != gossip.Alive || m.ID == t.ID:
		case m.Tags[gossip.RecoveringTag] != "":
			rank := parseRank(m.Tags[gossip.RecoveringTag])
			ranks[m.ID], t.newer[m.ID] = rank, newest(map[string]Rank{t.ID: t.Rank, m.ID: rank}) == m.ID
			if rank.begun {
				begun = append(begun, m.Name)
			}
		case !responded:
			silent = append(silent, m.Name)
		case s.Leader != "":
			following = append(following, m.Name)
		}
	}
	nameAll := func(ids []string) (out []string) {
		for _, id := range ids {
			if name := names[id]; name != "" {
				id = name
			}
			out = append(out, id)
		}
		return out
	}
	missing := slices.DeleteFunc(slices.Clone(t.Listed), func(id string) bool {
		_, prepared := ranks[id]
		s, responded := running[id]
		return prepared || (responded && s.LastIndex == 0)
	})
	switch best, electors := newest(ranks), runningQuorum(running); {
	case len(begun) > 0:
		return waitNewer.on(begun...)
	case len(silent) > 0:
		return waitSilent.on(silent...)
	case len(following) > 0:
		return waitLeader.on(following...)
	case len(electors) > 0:
		return waitQuorum.on(nameAll(electors)...)
	case len(missing) > 0:
		return waitListed.on(nameAll(missing)...)
	case best == "":
		return waitNoData.on(nameAll(t.Listed)...)
	case best != t.ID:
		return waitNewer.on(names[best])
	}
	return waitLooking
}

// runningQuorum returns the running voters of a cluster if there are enough of them to form a
// quorum, and nil otherwise. Servers without Raft data do not count.
func runningQuorum(running map[string]Status) []string {
	for _, s := range running {
		up := slices.DeleteFunc(slices.Clone(s.Voters), func(id string) bool { return running[id].LastIndex == 0 })
		if len(up) >= quorum(s.Voters) {
			return up
		}
	}
	return nil
}
