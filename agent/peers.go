package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/muster-sd/muster/agent/archive"
	"github.com/muster-sd/muster/agent/bootstrap"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/internal/remote"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/operator"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/version"
)

// openServer makes what is asked about the servers and their state, and, on a server, what
// answers other agents.
func (a *Agent) openServer() error {
	c := a.config
	a.inspector = &membership.Inspector{Members: a.members, Node: a.node, Call: a.forward.Call, Logger: a.part("server")}
	if c.Server {
		a.inspector.Machine, a.inspector.Trouble, a.inspector.Now = a.machine, a.replica.Trouble, a.network.now
	}
	a.joiner = &membership.Joiner{Config: c, Inspector: a.inspector, WAN: a.wan, Logger: a.logger}
	a.keepalive = &membership.Keepalive{
		Members: a.members, Server: c.Server, Servers: a.forward.Servers, Calls: a.rpcClient, Closing: a.life.closing.came,
		Renewed: make(chan struct{}, 1),
	}
	a.archives = archive.New(archive.Config{
		Version: version.Muster, Servers: a.forward, Remote: a.remote, RequireVersion: a.versions.Require, Replica: a.replica, Address: a.members.ServerAddress,
		TempFile: func() (*os.File, error) { return tempFile(a.dir) }, Replaced: a.cluster.TellReplaced, Logger: a.part("server"),
		ServesEtcd: a.etcd.serves(), ServesZooKeeper: a.zookeeper.serves(),
	})
	a.undo.push("snapshot transfers", a.archives.Close)
	a.status = &operator.Status{Servers: a.forward, Remote: a.remote, Replica: a.replica, Address: a.members.ServerAddress}
	if !c.Server {
		return nil
	}
	a.servers = &operator.Server{
		Replica: a.replica, Servers: a.forward, Members: a.members, Autopilot: &a.autopilot, Stats: a.inspector.Stats,
		Name: c.NodeName, Version: version.Consul, Started: a.started, Logger: a.part("server"),
	}
	var err error
	a.bootstrap, err = bootstrap.Open(bootstrap.Config{
		ID: a.id, Datacenter: c.Datacenter, Expect: c.BootstrapExpect, Alone: c.Bootstrap, Dev: c.Dev, Join: c.RetryJoin,
		KnewMembers: knewMembers(a.dir), Pool: a.pool, Node: a.node, Call: a.forward.Call, Logger: a.part("server"),
	})
	if err != nil {
		return err
	}
	a.rpcServer = rpc.NewServer(rpc.ServerConfig{
		Listener: a.mux.Calls(), Handler: a.withRemote(countedAnswers{peer.NewHandler(a.replica, a.calls()), a.telemetry}), Logger: a.part("server.rpc"),
		Members: a.pool, StopTimeout: max(minDrain, min(c.LeaveDrainTime, stopLimit/2)),
	})
	return nil
}

// calls are what other agents ask this server about itself. Each part answers its own.
func (a *Agent) calls() map[byte]peer.Call {
	return map[byte]peer.Call{
		peer.Admit: func(_ context.Context, _ *rpc.QueryRequest, nonce []byte, send func(rpc.Reply) error) error {
			if err := a.node.Admit(string(nonce)); err != nil {
				return err
			}
			return send(rpc.Reply{})
		},
		peer.Stats:     a.inspector.Answer,
		peer.Reach:     a.inspector.AnswerReach,
		peer.Keepalive: a.keepalive.Answer,
		peer.Status:    a.status.Answer,
		peer.Operate:   a.servers.Answer,
		peer.State:     a.servers.AnswerState,
		peer.Save:      a.archives.AnswerSave,
		peer.Upload:    a.archives.AnswerUpload,
		peer.Restore:   a.archives.AnswerRestore,
		peer.FireEvent: remote.ServeEvents(a.events, a.authorizeEvent),
		peer.Bootstrap: a.bootstrap.Answer,

		peer.Coordinates: a.federation().AnswerCoordinates,
		peer.Keyring:     a.federation().AnswerKeyring,
	}
}

// knewMembers reports whether the agent keeps members that it knew before.
func knewMembers(dir *datadir.Dir) bool {
	if dir == nil {
		return false
	}
	_, err := os.Stat(filepath.Join(dir.Gossip(), memberFile))
	return err == nil
}

// tempFile makes a file for an archive, which does not outlive the agent.
func tempFile(d *datadir.Dir) (*os.File, error) {
	dir := ""
	if d != nil {
		dir = d.Path()
	}
	f, err := os.CreateTemp(dir, datadir.ArchivePattern)
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary snapshot file: %w", err)
	}
	return f, nil
}
