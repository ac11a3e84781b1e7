// Package archive saves and restores snapshot files. Client agents forward saves to a
// server, and all agents forward restores to the leader.
package archive

import (
	"context"
	"io"
	"log/slog"
	"os"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/internal/remote"
	"github.com/muster-sd/muster/agent/internal/route"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Config is what an [Archiver] is made of.
type Config struct {
	// Version is that of the program.
	Version string
	// Servers are the other servers.
	Servers *forward.Store
	// Remote reaches other datacenters. It may be nil.
	Remote *remote.Router
	// Replica is the state as this server has it; nil on a client agent.
	Replica *replica.Store
	// Address is where a server's port is reached, by the server's ID.
	Address func(id string) string
	// TempFile makes a file for what does not outlive the agent.
	TempFile func() (*os.File, error)
	// Replaced tells all agents that the state was replaced.
	Replaced func() error
	// RequireVersion fails unless all servers support a protocol version. It may be nil.
	RequireVersion func(version int) error
	// ServesEtcd and ServesZooKeeper are set if this server listens for those clients.
	ServesEtcd, ServesZooKeeper bool
	Logger                      *slog.Logger
}

// Archiver saves archives and restores them.
type Archiver struct {
	Config
	uploads uploads
	// restoring is full while this server passes a snapshot through the log.
	restoring chan struct{}
}

var _ api.Snapshots = (*Archiver)(nil)

// New returns an Archiver, which has to be closed.
func New(cfg Config) *Archiver {
	return &Archiver{Config: cfg, uploads: uploads{tempFile: cfg.TempFile}, restoring: make(chan struct{}, 1)}
}

// Close drops the archives that other agents are sending here.
func (a *Archiver) Close() error { return a.uploads.close() }

// Save writes an archive of the state.
func (a *Archiver) Save(ctx context.Context, o mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) error {
	router := route.Router{Servers: a.Servers, Remote: a.Remote}
	if a.Replica != nil {
		router.Handler = a.AnswerSave
	}
	var to io.Writer
	return router.Stream(ctx, o, method.Save, nil, func(r rpc.Reply) error {
		if to == nil {
			to = begin(r.Meta)
		}
		_, err := to.Write(r.Body)
		return err
	})
}

// AnswerSave writes an archive for another agent.
func (a *Archiver) AnswerSave(ctx context.Context, r *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	o := r.Options
	o.Token = r.Token
	view, meta, err := a.Replica.View(ctx, o)
	if err == nil {
		err = a.Replica.MayReplace(o.Token)
	}
	if err != nil {
		return err
	}
	meta.Index, meta.Line = max(view.Index, 1), view.Line()
	_, err = state.WriteArchive(&peer.Writer{Meta: meta, Send: send}, view.Portable(), a.meta())
	return err
}

// meta is what an archive says of where it was taken.
func (a *Archiver) meta() state.ArchiveMeta {
	node := a.Replica.Node
	m := state.ArchiveMeta{
		Term: node.Stats().LastLogTerm, Muster: a.Version, Datacenter: a.Servers.Datacenter, ConfigurationIndex: node.PeersIndex(),
	}
	for _, p := range node.Peers() {
		suffrage := 0
		if !p.Voter {
			suffrage = 1
		}
		m.Configuration.Servers = append(m.Configuration.Servers, state.ArchiveServer{Suffrage: suffrage, ID: p.ID, Address: a.Address(p.ID)})
	}
	return m
}
