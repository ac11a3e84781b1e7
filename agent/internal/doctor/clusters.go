package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
)

const (
	// twoClustersFix prefers neither side, because client agents follow empty servers while their own are down.
	twoClustersFix = "Keep the cluster that has your data, even if clients use the other one now. Delete nothing. Save a snapshot of the other cluster if it has a leader, " +
		"stop all its servers, and then reset them. See " + twoClustersProcedure + "."
	formerServerFix = "Do not start the other servers of this cluster, because a recovery has replaced it. Stop this server and reset it, or undo the recovery. See " + formerServerProcedure + "."
)

// onePerCluster returns the most recently seen server of each cluster. It reorders the list.
func onePerCluster(servers []gossip.Relative) (out []gossip.Relative) {
	slices.SortFunc(servers, func(a, b gossip.Relative) int { return b.Seen.Compare(a.Seen) })
	for _, r := range servers {
		if len(out) < maxOtherClusters && !slices.ContainsFunc(out, func(o gossip.Relative) bool { return o.Cluster == r.Cluster }) {
			out = append(out, r)
		}
	}
	return out
}

// checkOtherClusters compares the data of this server with that of each other cluster that it or another agent has met.
// Returning servers may keep contacting only their former client agents.
func (d *Doctor) checkOtherClusters(ctx context.Context, f *findings, reports map[string]received) {
	others := d.Inspector.Members.OtherClusters()
	for _, r := range reports {
		others = append(others, r.OtherClusters...)
	}
	cluster := d.Inspector.Members.Cluster.Text()
	if others = onePerCluster(slices.DeleteFunc(others, func(r gossip.Relative) bool { return r.Cluster == cluster })); len(others) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), comparisonTimeout) // the survey may have used up the time
	defer cancel()
	own := d.Inspector.OwnData()
	var calls sync.WaitGroup
	for _, r := range others {
		calls.Go(func() {
			stats, err := d.Inspector.DataOutside(ctx, r)
			if err != nil || stats.Cluster != r.Cluster || !f.sees(acl.Node, r.Name) { // it may have been stopped or reset
				return
			}
			f.add(api.Finding{Kind: kindTwoClusters.code, Fix: twoClustersFix, Command: "muster snapshot save -stale FILE",
				Summary: fmt.Sprintf("Two clusters are running. That of %s %s. That of %s at %s %s.", d.Node, describeData(own), r.Name, r.Address, describeData(stats))})
		})
	}
	calls.Wait()
}

// checkNewCluster reports servers that have started without data and taken over the client agents of another cluster.
// Unless an agent holds an instance, nothing else shows that keys, tokens and policies are gone.
func (d *Doctor) checkNewCluster(f *findings, reports map[string]received) {
	machine := d.Inspector.Machine
	_, lineage := machine.Describe(f.view)
	created := machine.History().ClusterCreated()
	if lineage.Began != 0 || lineage.Age >= newClusterWindow || (!created.IsZero() && time.Since(created) >= newClusterWindow) {
		return
	}
	var moved []string
	for name, r := range reports {
		if r.Moved && len(r.Cache.Held) == 0 && f.sees(acl.Node, name) { // holds are reported as a loss of data
			moved = append(moved, name)
		}
	}
	switch slices.Sort(moved); {
	case len(moved) == 0:
	case created.IsZero():
		f.skipForNow(checkJoin, "These agents have come from another cluster: %s. Server %s has started from a snapshot, and cannot tell whether its cluster is new. Check that your data is present.",
			nameList(moved), d.Node)
	default:
		f.add(api.Finding{Kind: kindNewCluster.code, Command: "muster snapshot restore -dry-run FILE",
			Summary: fmt.Sprintf("The servers have formed a new cluster, without the keys and other data of the one that these agents belonged to: %s.", nameList(moved)),
			Fix: "Return to the former servers if they have their data, or else restore a snapshot; see " + emptyServersProcedure +
				". If the new cluster is intended, this error ends within an hour."})
	}
}

// describeData continues a sentence about a server's cluster.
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

// adviseFormerServer replaces all advice to start the absent servers of a leaderless cluster that has a successor. All checks must have returned.
func (f *findings) adviseFormerServer(relatives []gossip.Relative, members []gossip.Member) {
	if !slices.ContainsFunc(relatives, func(r gossip.Relative) bool { return r.Successor }) {
		return
	}
	f.found = slices.DeleteFunc(f.found, func(finding api.Finding) bool {
		ofServer := slices.ContainsFunc(members, func(m gossip.Member) bool { return m.IsServer() && m.Name == finding.Node && m.Status != gossip.Alive })
		return finding.Kind == kindServerSilent.code || (ofServer && (finding.Kind == kindNodeFailed.code || finding.Kind == kindNodeLeft.code))
	})
	for i := range f.found {
		if finding := &f.found[i]; finding.Kind == kindNoLeader.code {
			finding.Fix, finding.Command = formerServerFix, logCommand
		}
	}
}
