package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/incident"
	"github.com/muster-sd/muster/agent/rpc"
)

const (
	// clusterCheckTimeout is how long a join waits until it is clear whether both sides are
	// of one cluster: for the ID of this one, and again for what the servers that
	// joined say. clusterCheckInterval is between two looks, and maxCheckedServers how many servers
	// are asked.
	clusterCheckTimeout  = 2 * time.Second
	clusterCheckInterval = 50 * time.Millisecond
	maxCheckedServers    = 16
)

// errOtherCluster says that a server belongs to another cluster.
var errOtherCluster = incident.OtherCluster.Mark(errors.New("clusters cannot be merged. Before you change a server, compare the data of both clusters with muster doctor. To move an agent, stop it and start it with an empty data directory; keep a server's old one, which may be the only copy of its data"))

// checkBelongs says why a server is and becomes no part of a cluster of some servers,
// judged by what it says of itself, or nil. One that knows no cluster and has an
// empty log may come to any. One with a log learns its cluster when a leader
// speaks to it, so until then it is judged by whom it had to do with.
func checkBelongs(own string, servers []string, id string, s *ServerStats) error {
	switch {
	case s.Cluster != "" && s.Cluster == own, s.Peers == 0 && s.LastIndex == 0 && s.Cluster == "":
		return nil
	case s.Cluster != "" && own != "":
		return fmt.Errorf("it belongs to cluster %s, this agent to cluster %s: %w", s.Cluster, own, errOtherCluster)
	case slices.ContainsFunc(s.Voters, func(voter string) bool { return voter != id && slices.Contains(servers, voter) }):
		return nil
	case s.Cluster != "":
		return fmt.Errorf("it belongs to cluster %s, but this agent belongs to a cluster without a leader (servers: %s): %w", s.Cluster, strings.Join(servers, ", "), errOtherCluster)
	case len(s.Voters) == 0:
		return fmt.Errorf("it has a Raft log but reports no cluster ID: %w", errOtherCluster)
	}
	return fmt.Errorf("it belongs to another cluster, which has no leader (servers: %s): %w", strings.Join(s.Voters, ", "), errOtherCluster)
}

// MayAdd asks a server and says why it is no part of this cluster and cannot become
// one, or nil. The error is no errOtherCluster if that is not known yet.
func (i *Inspector) MayAdd(ctx context.Context, id string) error {
	stats, err := i.Status(ctx, id)
	if refusal, ok := errors.AsType[*rpc.Refusal](err); ok && refusal.Status == rpc.StatusWrongCluster {
		stats, err = ServerStats{Cluster: clusterText(refusal.HaveCluster)}, nil
	}
	if err != nil {
		i.Logger.Debug("cannot get the cluster ID of a server", "id", id, "error", err)
		return fmt.Errorf("cannot get its cluster ID: its server port at %s does not respond", i.Members.ServerAddress(id))
	}
	if i.Members.Cluster.predecessor() != "" {
		stats.Voters = nil // a server of the predecessor shares voters with this cluster, but not its log
	}
	return checkBelongs(i.Members.Cluster.Text(), i.clusterServerIDs(), id, &stats)
}

// clusterServerIDs are the IDs of the servers of this agent's cluster.
func (i *Inspector) clusterServerIDs() (ids []string) {
	if i.Node != nil {
		for _, p := range i.Node.Peers() {
			ids = append(ids, p.ID)
		}
		return ids
	}
	own := i.Members.Cluster.ID()
	for _, m := range i.Members.Pool.Servers() {
		if id, ok := clusterOf(&m); ok && id == own {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// isBootstrapped reports whether this agent belongs to a cluster, though perhaps to one
// that has no leader yet, and so no ID.
func (i *Inspector) isBootstrapped() bool {
	return i.Members.Cluster.ID() != [16]byte{} || len(i.Members.Peers()) > 0
}

// awaitCluster waits a moment for the ID of a cluster that has begun.
func (i *Inspector) awaitCluster(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, clusterCheckTimeout)
	defer cancel()
	for i.isBootstrapped() && i.Members.Cluster.ID() == [16]byte{} {
		if !backoff.Sleep(ctx, clusterCheckInterval) {
			return
		}
	}
}

// findForeignServer looks, after a join, for servers of another cluster: those that were
// dropped since it began, and those that do not say in their tags where they belong
// and are asked.
func (i *Inspector) findForeignServer(ctx context.Context, began time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, clusterCheckTimeout)
	defer cancel()
	judged := map[string]bool{}
	for {
		var found error
		waits := false
		unnamed := i.untaggedServers()
		for _, m := range unnamed[:min(len(unnamed), maxCheckedServers)] {
			if judged[m.ID] {
				continue
			}
			switch err := i.MayAdd(ctx, m.ID); {
			case err == nil:
				judged[m.ID] = true
			case errors.Is(err, errOtherCluster):
				found = fmt.Errorf("%q at %s:%d: %w", m.Name, m.Addr, m.Port, err)
			default:
				waits = true
			}
		}
		// It names the cluster on the other side, if that is known by now.
		if dropped := i.Members.DroppedSince(began); dropped != nil {
			return dropped
		}
		if found != nil || !waits || !backoff.Sleep(ctx, clusterCheckInterval) {
			return found
		}
	}
}

// untaggedServers lists the living servers whose tags do not tell which cluster they belong
// to, if it may be another one than this agent's.
func (i *Inspector) untaggedServers() []gossip.Member {
	if !i.isBootstrapped() {
		return nil
	}
	own := i.clusterServerIDs()
	return slices.DeleteFunc(i.Members.Pool.Servers(), func(m gossip.Member) bool {
		_, named := clusterOf(&m)
		return named || m.Status != gossip.Alive || m.ID == i.Members.ID || slices.Contains(own, m.ID)
	})
}
