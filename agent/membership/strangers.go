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
	// strangerWait is how long a join waits until it is clear whether both sides are
	// of one cluster: for the ID of this one, and again for what the servers that
	// joined say. strangerLook is between two looks, and maxStrangers how many servers
	// are asked.
	strangerWait = 2 * time.Second
	strangerLook = 50 * time.Millisecond
	maxStrangers = 16
)

// errStranger says that a server belongs to another cluster.
var errStranger = incident.OtherCluster.Mark(errors.New("clusters cannot be merged. Before you change a server, compare the data of both clusters with muster doctor. To move an agent, stop it and start it with an empty data directory; keep a server's old one, which may be the only copy of its data"))

// belongs says why a server is and becomes no part of a cluster of some servers,
// judged by what it says of itself, or nil. One that knows no cluster and has an
// empty log may come to any. One with a log learns its cluster when a leader
// speaks to it, so until then it is judged by whom it had to do with.
func belongs(own string, servers []string, id string, s *ServerStats) error {
	switch {
	case s.Cluster != "" && s.Cluster == own, s.Peers == 0 && s.LastIndex == 0 && s.Cluster == "":
		return nil
	case s.Cluster != "" && own != "":
		return fmt.Errorf("it belongs to cluster %s, this agent to cluster %s: %w", s.Cluster, own, errStranger)
	case slices.ContainsFunc(s.Voters, func(voter string) bool { return voter != id && slices.Contains(servers, voter) }):
		return nil
	case s.Cluster != "":
		return fmt.Errorf("it belongs to cluster %s, but this agent belongs to a cluster without a leader (servers: %s): %w", s.Cluster, strings.Join(servers, ", "), errStranger)
	case len(s.Voters) == 0:
		return fmt.Errorf("it has a Raft log but reports no cluster ID: %w", errStranger)
	}
	return fmt.Errorf("it belongs to another cluster, which has no leader (servers: %s): %w", strings.Join(s.Voters, ", "), errStranger)
}

// MayAdd asks a server and says why it is no part of this cluster and cannot become
// one, or nil. The error is no errStranger if that is not known yet.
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
	return belongs(i.Members.Cluster.Text(), i.ofCluster(), id, &stats)
}

// ofCluster are the IDs of the servers of this agent's cluster.
func (i *Inspector) ofCluster() (ids []string) {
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

// hasBegun reports whether this agent belongs to a cluster, though perhaps to one
// that has no leader yet, and so no ID.
func (i *Inspector) hasBegun() bool {
	return i.Members.Cluster.ID() != [16]byte{} || len(i.Members.Peers()) > 0
}

// awaitCluster waits a moment for the ID of a cluster that has begun.
func (i *Inspector) awaitCluster(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, strangerWait)
	defer cancel()
	for i.hasBegun() && i.Members.Cluster.ID() == [16]byte{} {
		if !backoff.Sleep(ctx, strangerLook) {
			return
		}
	}
}

// findStranger looks, after a join, for servers of another cluster: those that were
// dropped since it began, and those that do not say in their tags where they belong
// and are asked.
func (i *Inspector) findStranger(ctx context.Context, began time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, strangerWait)
	defer cancel()
	judged := map[string]bool{}
	for {
		var found error
		waits := false
		unnamed := i.unnamed()
		for _, m := range unnamed[:min(len(unnamed), maxStrangers)] {
			if judged[m.ID] {
				continue
			}
			switch err := i.MayAdd(ctx, m.ID); {
			case err == nil:
				judged[m.ID] = true
			case errors.Is(err, errStranger):
				found = fmt.Errorf("%q at %s:%d: %w", m.Name, m.Addr, m.Port, err)
			default:
				waits = true
			}
		}
		// It names the cluster on the other side, if that is known by now.
		if dropped := i.Members.DroppedSince(began); dropped != nil {
			return dropped
		}
		if found != nil || !waits || !backoff.Sleep(ctx, strangerLook) {
			return found
		}
	}
}

// unnamed lists the living servers whose tags do not tell which cluster they belong
// to, if it may be another one than this agent's.
func (i *Inspector) unnamed() []gossip.Member {
	if !i.hasBegun() {
		return nil
	}
	own := i.ofCluster()
	return slices.DeleteFunc(i.Members.Pool.Servers(), func(m gossip.Member) bool {
		_, named := clusterOf(&m)
		return named || m.Status != gossip.Alive || m.ID == i.Members.ID || slices.Contains(own, m.ID)
	})
}
