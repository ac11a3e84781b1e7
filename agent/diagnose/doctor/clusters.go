package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

const (
	// twoClustersFix is the remedy when two clusters are running. It does not recommend the cluster
	// that the client agents use, because client agents move to new, empty servers while their
	// original servers are down.
	twoClustersFix = "Keep the cluster that has your data, even if clients use the other one now. Delete nothing. Save a snapshot of the other cluster if it has a leader, " +
		"stop all its servers, and then reset them. See " + twoClustersProcedure + "."
	formerServerFix = "Do not start the other servers of this cluster, because a recovery has replaced it. Stop this server and reset it, or undo the recovery. See " + formerServerProcedure + "."
)

// onePerCluster returns the most recently seen server of each cluster. It reorders the list.
func onePerCluster(servers []gossip.ForeignServer) (out []gossip.ForeignServer) {
	slices.SortFunc(servers, func(a, b gossip.ForeignServer) int { return b.Seen.Compare(a.Seen) })
	for _, r := range servers {
		if len(out) < maxOtherClusters && !slices.ContainsFunc(out, func(o gossip.ForeignServer) bool { return o.Cluster == r.Cluster }) {
			out = append(out, r)
		}
	}
	return out
}

// checkOtherClusters reports each other running cluster that this server or a reporting agent has
// met, with a summary of the data in both clusters. The agents' reports are needed because the
// servers of a former cluster, when they return, may contact only their former client agents and
// never this server.
func (d *Doctor) checkOtherClusters(ctx context.Context, f *findings, reports map[string]received) {
	others := d.Inspector.Members.OtherClusters()
	for _, r := range reports {
		others = append(others, r.OtherClusters...)
	}
	cluster := d.Inspector.Members.Cluster.Text()
	if others = onePerCluster(slices.DeleteFunc(others, func(r gossip.ForeignServer) bool { return r.Cluster == cluster })); len(others) == 0 {
		return
	}
	// Use a new timeout, because the survey may have used up the deadline of ctx.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), comparisonTimeout)
	defer cancel()
	own := d.Inspector.OwnData()
	var calls sync.WaitGroup
	for _, r := range others {
		calls.Go(func() {
			stats, err := d.Inspector.DataOutside(ctx, r)
			// The other server may have been stopped or reset since an agent met it.
			if err != nil || stats.Cluster != r.Cluster || !f.sees(acl.Node, r.Name) {
				return
			}
			f.add(apitype.Finding{Kind: kindTwoClusters.code, Fix: twoClustersFix, Command: "muster snapshot save -stale FILE",
				Summary: fmt.Sprintf("Two clusters are running. That of %s %s. That of %s at %s %s.", d.Node, describeData(own), r.Name, r.Address, describeData(stats))})
		})
	}
	calls.Wait()
}

// checkNewCluster reports that the servers have started without data, and that client agents of
// another cluster have moved to them. Unless an agent's cache still holds an instance of the old
// cluster, no other check shows that keys, tokens and policies are gone.
func (d *Doctor) checkNewCluster(f *findings, reports map[string]received) {
	machine := d.Inspector.Machine
	_, lineage := machine.Describe(f.view)
	created := machine.History().ClusterCreated()
	if lineage.Began != 0 || lineage.Age >= newClusterWindow || (!created.IsZero() && time.Since(created) >= newClusterWindow) {
		return
	}
	var moved []string
	for name, r := range reports {
		if r.Moved && len(r.Cache.Held) == 0 && f.sees(acl.Node, name) { // checkHeld reports agents that hold instances
			moved = append(moved, name)
		}
	}
	switch slices.Sort(moved); {
	case len(moved) == 0:
	case created.IsZero():
		f.skipForNow(checkJoin, "These agents have come from another cluster: %s. Server %s has started from a snapshot, and cannot tell whether its cluster is new. Check that your data is present.",
			nameList(moved), d.Node)
	default:
		f.add(apitype.Finding{Kind: kindNewCluster.code, Command: "muster snapshot restore -dry-run FILE",
			Summary: fmt.Sprintf("The servers have formed a new cluster, without the keys and other data of the one that these agents belonged to: %s.", nameList(moved)),
			Fix: "Return to the former servers if they have their data, or else restore a snapshot; see " + emptyServersProcedure +
				". If the new cluster is intended, this error ends within an hour."})
	}
}

// describeData describes the leader, the Raft log and the data of a server's cluster. The result is
// a predicate that completes a sentence, such as "has a leader and a log of 9 entries".
func describeData(s membership.ServerStats) string {
	text := fmt.Sprintf("has a leader and a log of %d entries", s.LastIndex)
	if s.Leader == "" {
		text = fmt.Sprintf("has no leader, and a log of %d entries", s.LastIndex)
	}
	d := s.Data
	if d == nil {
		return text
	}
	if !d.Written.IsZero() {
		text += ", last written at " + d.Written.UTC().Format(time.RFC3339)
	}
	if !d.Loaded {
		return text + "; its data is on disk, and is loaded once it has a leader"
	}
	text += fmt.Sprintf("; KV keys: %d, service instances: %d, ACL tokens: %d", d.Keys, d.Instances, d.Tokens)
	if d.EtcdRevisions+d.Znodes > 0 {
		text += fmt.Sprintf(", versions of etcd keys: %d, znodes: %d", d.EtcdRevisions, d.Znodes)
	}
	return text
}

// adviseFormerServer corrects the remedies if this server's leaderless cluster has been superseded
// by a recovered cluster. It removes the findings that tell the operator to start the absent
// servers, and advises resetting this server instead. The caller must wait for all checks to return
// first.
func (f *findings) adviseFormerServer(relatives []gossip.ForeignServer, members []gossip.Member) {
	if !slices.ContainsFunc(relatives, func(r gossip.ForeignServer) bool { return r.Successor }) {
		return
	}
	f.found = slices.DeleteFunc(f.found, func(finding apitype.Finding) bool {
		ofServer := slices.ContainsFunc(members, func(m gossip.Member) bool { return m.IsServer() && m.Name == finding.Node && m.Status != gossip.Alive })
		return finding.Kind == kindServerSilent.code || (ofServer && (finding.Kind == kindNodeFailed.code || finding.Kind == kindNodeLeft.code))
	})
	for i := range f.found {
		if finding := &f.found[i]; finding.Kind == kindNoLeader.code {
			finding.Fix, finding.Command = formerServerFix, logCommand
		}
	}
}
