package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/errno"
)

const (
	restartCommand    = "sudo systemctl restart muster"
	reloadCommand     = "sudo systemctl reload muster"
	renewCommand      = "muster tls renew DIR"
	newCACommand      = "muster tls ca create"
	logCommand        = "sudo journalctl -u muster -n 100"
	statusCommand     = "sudo systemctl status muster"
	hostDoctorCommand = "sudo muster doctor"
	validateCommand   = "sudo -u muster muster validate /etc/muster.d"
	firewallCommand   = "sudo nft list ruleset"
	backupLogCommand  = "sudo journalctl -u muster-backup -n 20"
)

// server holds the status of one server, as the examining server sees it.
type server struct {
	id, name string
	// peer is set if the server is in the examining server's Raft configuration, and voter if it
	// has a vote there.
	peer, voter bool
	stats       membership.ServerStats
	// err is set if the RPC that fetches stats failed.
	err error
	// unhealthy is the reason why Autopilot considers the server unhealthy, or empty.
	unhealthy string
}

// raftState holds the status of all servers, as the examining server sees it.
type raftState struct {
	examiner string
	servers  []server
	dev      bool
	// autopilotErr is set if a leader is known but did not return its health report.
	autopilotErr error
	// stalled is set if the leader reports that it cannot commit its log entries.
	stalled bool
}

// inspectServers asks each server for its status, which works without a leader. If there is a
// leader, it also fetches Autopilot's health report, unless recovery says that the caller uses the
// agent recovery token.
func (d *Doctor) inspectServers(ctx context.Context, o mvcc.ReadOptions, recovery bool) raftState {
	r, members := raftState{examiner: d.Node, dev: d.Dev}, d.Inspector.Members
	for _, p := range d.Inspector.Node.Peers() {
		s := server{id: p.ID, name: p.ID, peer: true, voter: p.Voter}
		if m, ok := members.Server(p.ID); ok {
			s.name = m.Name
		} else if n := d.Inspector.Machine.View().Catalog.NodeByID(p.ID); n != nil { // the former server may now run as a client agent
			s.name = n.Name
		}
		r.servers = append(r.servers, s)
	}
	for _, m := range members.Servers() {
		if m.Status == gossip.Alive && !slices.ContainsFunc(r.servers, func(s server) bool { return s.id == m.ID }) {
			r.servers = append(r.servers, server{id: m.ID, name: m.Name})
		}
	}
	var calls sync.WaitGroup
	for i := range r.servers {
		s := &r.servers[i]
		calls.Go(func() {
			s.stats, s.err = d.Inspector.Status(ctx, s.id)
			// Keep only the network error, without the wrapping text that contains node IDs.
			if dial, ok := errors.AsType[*net.OpError](s.err); ok {
				s.err = dial
			}
			s.err = plainTimeout(s.err)
		})
	}
	var health apitype.AutopilotHealth
	if _, known := d.Inspector.Node.Leader(); known && !recovery {
		health, r.autopilotErr = d.Operator.AutopilotHealth(ctx, o)
	}
	calls.Wait()
	r.stalled = health.Stalled
	for _, h := range health.Servers {
		if i := slices.IndexFunc(r.servers, func(s server) bool { return s.id == h.ID }); i >= 0 && !h.Healthy {
			r.servers[i].unhealthy = h.Reason
		}
	}
	return r
}

// leader returns the ID of the leader, or "" if there is none. A leader that does not respond to
// the examining server still counts if another server has heard from it within maxLeaderSilence.
func (r raftState) leader() (id string) {
	for _, s := range r.servers {
		switch {
		case s.err != nil:
		case s.stats.Leader == s.id:
			return s.id
		case s.stats.Leader != "" && s.stats.LastContact < maxLeaderSilence:
			id = s.stats.Leader
		}
	}
	return id
}

// checkServers reports each faulty server, and whether the healthy voters form a quorum and can
// tolerate another failure. It sets f.leaderless and f.tolerance.
func (f *findings) checkServers(r raftState) {
	leader := r.leader()
	var healthy, faulty []string
	impaired := false
	for _, s := range r.servers {
		finding, ok := s.fault(r.examiner, leader)
		impaired = impaired || (ok && (s.voter || finding.Kind != kindServerNotVoter.code))
		// The server does not respond, and no specific cause is known. If its node has failed, show
		// this finding as an effect of that failure.
		if ok && finding.Command == hostDoctorCommand {
			f.relate(finding, relation{effectOf: []string{s.name}})
		} else if ok {
			f.add(finding)
		}
		if s.voter && ok && (s.err == nil || s.id != leader) {
			faulty = append(faulty, s.name)
		} else if s.voter {
			healthy = append(healthy, s.name)
		}
	}
	if r.autopilotErr != nil {
		f.skip(checkServer, "Replication lag was not examined: %v.", plainTimeout(r.autopilotErr))
	}
	voters := len(healthy) + len(faulty)
	quorum := voters/2 + 1
	f.leaderless = leader == ""
	if impaired && !f.leaderless {
		f.tolerance = new(max(len(healthy)-quorum, 0))
	}
	count := fmt.Sprintf("%d of %d voters are healthy (%s), and a quorum needs %d", len(healthy), voters, nameList(healthy), quorum)
	if len(faulty) > 0 {
		count = fmt.Sprintf("%d of %d voters are healthy (not %s), and a quorum needs %d", len(healthy), voters, nameList(faulty), quorum)
	}
	switch {
	case voters == 0:
		f.add(apitype.Finding{Kind: kindNoLeader.code, Node: r.examiner,
			Summary: fmt.Sprintf("Server %s is not part of a cluster yet. Known servers: %d.", r.examiner, len(r.servers)),
			Fix:     "Start as many servers as bootstrap_expect names, and join them.", Command: "muster join ADDRESS"})
	case leader == "" && len(healthy) >= quorum:
		f.add(apitype.Finding{Kind: kindNoLeader.code,
			Summary: fmt.Sprintf("Server %s finds no leader, although %s.", r.examiner, count),
			Fix:     "An election takes a few seconds. If this persists, check the network between the servers, and read their logs.", Command: logCommand})
	case leader == "":
		f.add(apitype.Finding{Kind: kindNoLeader.code,
			Summary: fmt.Sprintf("Server %s finds no leader, so writes fail: %s.", r.examiner, count),
			Fix: "If the cluster was recovered on another server, start none of these, and reset this one. Otherwise repair these servers as their findings describe, and start any that stopped or left. " +
				"Only if they are lost for good, recover the cluster: see " + recoveryProcedure + ".", Command: "muster operator raft recover -h"})
	case r.stalled:
		f.add(apitype.Finding{Kind: kindWritesStalled.code,
			Summary: fmt.Sprintf("Writes fail, because too few servers acknowledge the leader's log entries: %s.", count),
			Fix:     "Check the disks of the servers, and whether large packets from the leader reach the other servers.", Command: "muster operator autopilot state"})
	case len(healthy) <= quorum && len(faulty) > 0:
		f.relate(apitype.Finding{Kind: kindQuorumAtRisk.code,
			Summary: fmt.Sprintf("The cluster tolerates no further server failure: %s.", count),
			Fix:     "Repair these servers before you restart another, and watch them recover.", Command: "muster operator autopilot state"}, relation{effectOf: faulty})
	case len(healthy) <= quorum && !r.dev:
		f.add(apitype.Finding{Kind: kindFewServers.code,
			Summary: fmt.Sprintf("The cluster tolerates no server failure: %s.", count),
			Fix:     "Run three or five servers. Start each new one with an empty data directory, without bootstrap or bootstrap_expect = 1, and join it: see " + growProcedure + ".", Command: "muster join ADDRESS"})
	case voters%2 == 0:
		f.note(checkQuorum, "The cluster has %d voters, which tolerate no more failures than %d. Run an odd number of servers.", voters, voters-1)
	}
}

// checkAutopilot notes the settings that keep servers from being promoted or removed.
func (f *findings) checkAutopilot(c state.AutopilotConfig) {
	const fix = `"muster operator autopilot set-config" changes that.`
	if !c.CleanupDeadServers {
		f.note(checkServer, "Autopilot's CleanupDeadServers is off, so replaced servers keep counting towards the quorum. %s", fix)
	}
	if c.ServerStabilizationTime > time.Minute {
		f.note(checkServer, "Autopilot's ServerStabilizationTime keeps a new server from voting for %v. %s", c.ServerStabilizationTime, fix)
	}
}

// fault returns the finding about a server, if there is one.
func (s server) fault(examiner, leader string) (apitype.Finding, bool) {
	out := apitype.Finding{Kind: kindServerStuck.code, Node: s.name, Command: logCommand}
	var problem string
	switch {
	case s.err != nil && s.id == leader:
		out.Severity, out.Kind, problem = apitype.SeverityWarning, kindServerSilent.code, fmt.Sprintf("leads the other servers, but does not respond to %s: %v", examiner, s.err)
		out.Fix = fmt.Sprintf("Check the network between %s and %s.", examiner, s.name)
	case s.err != nil:
		out.Kind, problem = kindServerSilent.code, fmt.Sprintf("does not respond to %s: %v", examiner, s.err)
		out.Fix, out.Command = fmt.Sprintf("Check that the host of %s and its agent are running, and then its network and TLS settings.", s.name), hostDoctorCommand
		switch c := dialCause(dialFaultOf(s.err), s.err.Error()); c {
		case expired:
			// The expired certificate can belong to either side of the TLS handshake.
			out.Fix, out.Command = renewFix("the server"), renewCommand
		case otherCluster, untrusted, wrongName, tlsRejected:
			out.Fix, out.Command = c.fix, c.command
		}
	case s.stats.Full || strings.Contains(s.stats.Trouble, errno.DiskFull.Error()):
		out.Kind, out.Check, problem = kindDiskFull.code, checkServer, "has a full disk"
		out.Fix, out.Command = "Free space or inodes for the data directory. The server then recovers by itself.", "df -h"
	case s.stats.Trouble != "":
		problem = "is stuck: " + s.stats.Trouble
		out.Fix, out.Command = fmt.Sprintf("Read the log on %s, and check its disk and its network path to the leader. Unless it is catching up, restart its agent. %s", s.name, oneAtATime), restartCommand
	case leader == "":
		return out, false
	case !s.peer || s.stats.Uninitialized != "":
		out.Kind, problem = kindServerNotVoter.code, "has not been admitted to Raft as a voter"
		out.Fix = "A new server is admitted within a minute. Otherwise the leader's log has the reason."
	case s.stats.Leader == "" || (s.stats.Leader != s.id && s.stats.LastContact >= probeTimeout):
		problem = "has lost contact with the leader"
		out.Fix = fmt.Sprintf("Make sure that the leader can connect to the server port of %s. The leader's log has the cause.", s.name)
	case s.unhealthy != "":
		out.Kind, problem = kindServerUnhealthy.code, "is unhealthy: "+s.unhealthy
		out.Fix, out.Command = fmt.Sprintf("Check the load, disk and network of %s.", s.name), "muster operator autopilot state"
	default:
		return out, false
	}
	out.Summary = fmt.Sprintf("Server %s %s.", s.name, problem)
	return out, true
}
