package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
)

const (
	// clusterCheckTimeout limits each of the two waits with which a join checks that both sides
	// belong to one cluster: the wait for this agent's cluster ID, and the wait for the responses
	// of the joined servers. clusterCheckInterval is the polling interval of both waits.
	// maxCheckedServers is the maximum number of servers that are polled.
	clusterCheckTimeout  = 2 * time.Second
	clusterCheckInterval = 50 * time.Millisecond
	maxCheckedServers    = 16
)

// errOtherCluster means that a server belongs to another cluster.
var errOtherCluster = incident.OtherCluster.Mark(errors.New("clusters cannot be merged. Before you change a server, compare the data of both clusters with muster doctor. To move an agent, stop it and start it with an empty data directory; keep a server's old one, which may be the only copy of its data"))

// checkBelongs returns an error if the server with the ID id and the status s can never be part of
// this cluster. own is this cluster's ID, which may be empty, and servers lists the IDs of its
// servers.
//
// A server with no cluster ID and an empty log may join any cluster. A server with a log may not
// know its cluster ID until it has a leader. If either ID is unknown, the server's Raft
// configuration must therefore contain another of this cluster's servers.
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

// MayAdd fetches a server's status, and returns an error if the server must not be added to this
// cluster. The error wraps errOtherCluster if the server belongs to another cluster. Any other
// error means that its cluster is not known yet.
func (i *Inspector) MayAdd(ctx context.Context, id string) error {
	stats, err := i.Status(ctx, id)
	if refusal, ok := errors.AsType[*rpc.HandshakeError](err); ok && refusal.Status == rpc.StatusWrongCluster {
		stats, err = ServerStats{Cluster: clusterText(refusal.HaveCluster)}, nil
	}
	if err != nil {
		i.Logger.Debug("cannot get the cluster ID of a server", "id", id, "error", err)
		return fmt.Errorf("cannot get its cluster ID: its server port at %s does not respond", i.Members.ServerAddress(id))
	}
	if i.Members.Cluster.predecessor() != "" {
		// This cluster was created by a recovery. A server of the replaced cluster has the same
		// voters but a different log, so common voters do not show that the server belongs here.
		stats.Voters = nil
	}
	return checkBelongs(i.Members.Cluster.Text(), i.clusterServerIDs(), id, &stats)
}

// clusterServerIDs returns the IDs of the servers of this agent's cluster. A server takes them from
// its Raft configuration, and a client agent from gossip.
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

// isBootstrapped reports whether this agent belongs to a cluster. That cluster may have no ID yet,
// because only its first leader assigns one.
func (i *Inspector) isBootstrapped() bool {
	return i.Members.Cluster.ID() != [16]byte{} || len(i.Members.Peers()) > 0
}

// awaitCluster waits up to clusterCheckTimeout for the cluster ID, if this agent's cluster is
// bootstrapped but has no ID yet.
func (i *Inspector) awaitCluster(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, clusterCheckTimeout)
	defer cancel()
	for i.isBootstrapped() && i.Members.Cluster.ID() == [16]byte{} {
		if !backoff.Sleep(ctx, clusterCheckInterval) {
			return
		}
	}
}

// findForeignServer returns an error if the join that started at began has reached another cluster.
// It checks whether the pool has dropped a member since then, and polls the servers that have no
// cluster tag.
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
		// Prefer the pool's error, because it names the other cluster.
		if dropped := i.Members.DroppedSince(began); dropped != nil {
			return dropped
		}
		if found != nil || !waits || !backoff.Sleep(ctx, clusterCheckInterval) {
			return found
		}
	}
}

// untaggedServers returns the live servers that have no cluster tag, and that are not known to
// belong to this cluster. It returns nil if this agent has no cluster yet.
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
