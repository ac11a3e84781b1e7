// Package snapshots saves and restores snapshot files. Client agents forward saves to a
// server, and all agents forward restores to the leader.
package snapshots

import (
	"context"
	"errors"
	"io"
	"log/slog"

	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/remote"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Members returns the address of a server's server port; see membership.Members.
type Members interface{ ServerAddress(id string) string }

// Cluster notifies all agents that the state was replaced; see membership.Cluster.
type Cluster interface{ AnnounceReplaced() error }

// Versions fails unless all servers support a protocol version; see membership.Versions.
type Versions interface{ Require(version int) error }

// Config configures a [Manager].
type Config struct {
	// Version is the Muster version.
	Version string
	// Servers sends requests to the other servers.
	Servers *forward.Store
	// Remote reaches other datacenters.
	Remote *remote.Router
	// Replica is this server's replica of the state. It is nil on a client agent.
	Replica  *replica.Store
	Members  Members
	Cluster  Cluster
	Versions Versions
	// Dir holds the temporary files. It is nil if the agent has no data directory.
	Dir *datadir.Dir
	// ServesEtcd and ServesZooKeeper are set if this server listens for etcd and ZooKeeper clients,
	// respectively.
	ServesEtcd, ServesZooKeeper bool
	Logger                      *slog.Logger
}

// Manager saves and restores snapshot files.
type Manager struct {
	Config
	uploads uploads
	saves   history
	// restoring is a semaphore that is held while this server appends a restored state to the log.
	restoring chan struct{}
}

var _ apitype.Snapshots = (*Manager)(nil)

// New returns a Manager. The caller must close it.
func New(cfg Config) *Manager {
	return &Manager{Config: cfg, uploads: uploads{tempFile: cfg.Dir.TempFile}, restoring: make(chan struct{}, 1)}
}

// Close discards the uploads in progress from other agents.
func (a *Manager) Close() error { return a.uploads.close() }

// Save writes a snapshot of the state to the writer that begin returns.
func (a *Manager) Save(ctx context.Context, o mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) error {
	router := route.Router{Servers: a.Servers, Remote: a.Remote}
	if a.Replica != nil {
		router.Handler = a.ServeSave
	}
	var to io.Writer
	err := router.Stream(ctx, o, method.Save, nil, func(r rpc.Reply) error {
		if to == nil {
			to = begin(r.Meta)
		}
		_, err := to.Write(r.Body)
		return err
	})
	if err == nil && !mvcc.IsRemote(o.Datacenter, a.Servers.Datacenter) {
		a.saves.add()
	}
	return err
}

// ServeSave serves a save RPC by streaming a snapshot to the caller.
func (a *Manager) ServeSave(ctx context.Context, r *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	o := r.Options
	o.Token = r.Token
	view, meta, err := a.Replica.View(ctx, o)
	if err == nil {
		err = a.Replica.MayReplace(o.Token)
	}
	if err != nil {
		return err
	}
	meta.Index, meta.Epoch = max(view.Index, 1), view.Epoch()
	file := a.encode(view)
	defer file.Close()
	_, err = io.CopyBuffer(&method.Writer{Meta: meta, Send: send}, file, make([]byte, saveBufferBytes))
	return err
}

var errOutdated = &mvcc.Error{Code: mvcc.RetryLater,
	Text: "the snapshot was not read in time: so much data has changed since it began that its version no longer fits into the server's memory"}

// encode returns a reader that produces the snapshot file of view. Only the encoding goroutine
// references view. If memory runs short, the server can therefore abort that goroutine and free
// view, even while the caller is blocked by a stalled client.
func (a *Manager) encode(view *state.View) io.ReadCloser {
	r, w := io.Pipe()
	pin := a.Replica.Budget.Pin(func() {
		a.Logger.Warn("aborting a snapshot download", "error", errOutdated)
		w.CloseWithError(errOutdated)
	})
	go func() {
		_, err := state.WriteSnapshotFile(w, view.Portable(), a.meta())
		if pin.Release(); errors.Is(err, state.ErrCorrupt) {
			a.Replica.Machine.Verify()
		}
		w.CloseWithError(err)
	}()
	return r
}

// meta returns the snapshot metadata that describes the source cluster.
func (a *Manager) meta() state.SnapshotFileMeta {
	node := a.Replica.Node
	m := state.SnapshotFileMeta{
		Term: node.Stats().LastLogTerm, Muster: a.Version, Datacenter: a.Servers.Datacenter, ConfigurationIndex: node.PeersIndex(),
		ShortNumbers: true,
	}
	for _, p := range node.Peers() {
		suffrage := 0
		if !p.Voter {
			suffrage = 1
		}
		m.Configuration.Servers = append(m.Configuration.Servers, state.SnapshotFileServer{Suffrage: suffrage, ID: p.ID, Address: a.Members.ServerAddress(p.ID)})
	}
	return m
}
