package agent

import (
	"context"
	"sync"

	"github.com/muster-sd/muster/agent/archive"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/internal/autoencrypt"
	"github.com/muster-sd/muster/agent/internal/bridges"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// openLeadership prepares the leader tasks of a server.
func (a *Agent) openLeadership() error {
	if !a.config.Server {
		return nil
	}
	coordinates := a.members.Coordinates
	if a.config.DisableCoordinates {
		coordinates = nil
	}
	a.leadership = &leadership{node: a.node, replica: a.replica, issuer: a.issuer, archives: a.archives, name: a.config.NodeName}
	a.leadership.began = func() {
		a.cluster.TellSoon()
		a.life.settled.come()
	}
	a.leadership.bridges = bridges.Config{
		Node: a.config.NodeName, View: a.machine.View, Apply: a.replica.ApplyOwn, Rights: a.access.rights, Logger: a.part("bridge"),
	}
	a.leadership.deps = leader.Deps{
		Pool:      a.members,
		Self:      func() catalog.Node { return *a.self.Load() },
		View:      a.machine.View,
		Apply:     a.leadership.apply,
		Now:       a.network.now,
		Raft:      raftServers{a.node},
		Autopilot: &a.autopilot,
		Initial:   initialAutopilot(a.config),
		Stats:     a.inspector.Stats,
		Admit: func(ctx context.Context, id, nonce string) error {
			_, err := a.forward.Call(ctx, id, append([]byte{peer.Admit}, nonce...))
			return err
		},
		MayAdd: func(ctx context.Context, id string) error {
			if err := a.versions.MayJoin(id); err != nil {
				return err
			}
			return a.inspector.MayAdd(ctx, id)
		},
		Leading:       a.node.Leading,
		Acknowledged:  raftServers{a.node}.acknowledged,
		Reach:         a.inspector.Reach,
		Crashed:       a.pool.Crashed,
		HashAt:        a.inspector.HashAt,
		Address:       a.members.ServerAddress,
		Coordinates:   coordinates,
		ForceLeave:    func(ctx context.Context, name string) error { return a.pool.ForceLeave(ctx, name, false) },
		TellForgotten: a.cluster.TellForgotten,
		Check:         a.servers.Check,
		MayPropose:    a.versions.MayPropose,
		Sessions:      &a.sessions,
		Access:        a.access.forLeader(a.reload.running.Load),
		Took:          a.telemetry.Took,
		Logger:        a.part("leader"),

		ZooKeeperSessions: a.replica.ZooKeeperSessions,
		Etcd: leader.Etcd{
			Leases: &a.replica.EtcdLeases, Retention: a.config.Etcd.CompactRetention,
			CompactAtQuota: a.config.Etcd.CompactAtQuota, QuotaBytes: a.config.Etcd.QuotaBytes,
		},
	}
	return nil
}

// afterRecovery returns the command with which the first leader after a recovery advances all
// numbers beyond those of the lost writes, or nil.
func (a *Agent) afterRecovery() []byte {
	if !a.machine.View().Recovered() {
		return nil
	}
	if !a.versions.MayPropose(state.RestoreVersion) {
		a.part("leader").Warn("fencing tokens, revisions and zxids may repeat after the recovery, until all servers are upgraded and a new leader is elected")
		return nil
	}
	restore := &state.Restore{Etcd: a.etcd.serves(), ZooKeeper: a.zookeeper.serves()}
	entry, _ := state.Encode(restore, a.network.now().UnixMilli(), mvcc.Origin{Node: a.config.NodeName, Endpoint: "leader"}) // the type is declared
	return entry
}

// leadership runs the leader tasks during each leadership term.
type leadership struct {
	node     *consensus.Node
	replica  *replica.Store
	issuer   *autoencrypt.Issuer // may be nil
	archives *archive.Archiver
	name     string // of the server's node
	deps     leader.Deps
	bridges  bridges.Config
	began    func() // called each time, once it is known which cluster this is
}

// run executes the leader tasks whenever this server is the leader, until ctx is done.
func (r *leadership) run(ctx context.Context) error {
	return r.node.WhileLeader(ctx, func(ctx context.Context) error {
		r.deps.Logger.Info(PhraseLeading)
		r.replica.CaughtUp()
		defer r.deps.Logger.Info(PhraseNotLeading)
		if err := leader.Begin(ctx, r.deps, state.ClusterID(datadir.NewUUID())); err != nil {
			return err
		}
		r.began()
		var tasks sync.WaitGroup
		defer tasks.Wait()
		if r.issuer != nil {
			tasks.Go(func() { r.issuer.CreateCA(ctx, r.apply) })
		}
		tasks.Go(func() { bridges.Run(ctx, r.bridges) })
		tasks.Go(func() { r.archives.DiscardAbandoned(ctx) })
		return leader.Run(ctx, r.deps)
	})
}

// apply executes a command of a leader task.
func (r *leadership) apply(ctx context.Context, cmd any) error {
	return r.replica.ApplyOwn(ctx, mvcc.WriteOptions{Origin: mvcc.Origin{Node: r.name, Endpoint: "leader"}}, cmd)
}

// raftServers adapts the Raft configuration to package leader.
type raftServers struct{ *consensus.Node }

// Servers lists the servers of the configuration.
func (r raftServers) Servers() []leader.RaftServer {
	var out []leader.RaftServer
	for _, p := range r.Peers() {
		out = append(out, leader.RaftServer{ID: p.ID, Voter: p.Voter})
	}
	return out
}

func (r raftServers) acknowledged() map[string]uint64 {
	indexes := map[string]uint64{}
	for id, p := range r.FollowerProgress() {
		indexes[id] = p.Match
	}
	return indexes
}

// initialAutopilot returns the Autopilot settings from the configuration files.
func initialAutopilot(c *config.Config) state.AutopilotConfig {
	return state.AutopilotConfig{
		CleanupDeadServers:      c.Autopilot.CleanupDeadServers,
		LastContactThreshold:    c.Autopilot.LastContactThreshold,
		MaxTrailingLogs:         uint64(max(c.Autopilot.MaxTrailingLogs, 0)),
		MinQuorum:               uint64(max(c.Autopilot.MinQuorum, 0)),
		ServerStabilizationTime: c.Autopilot.ServerStabilizationTime,
	}
}
