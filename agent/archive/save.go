// Package archive saves and restores snapshot files. Client agents forward saves to a
// server, and all agents forward restores to the leader.
package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/remote"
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
	if mvcc.IsRemote(o.Datacenter, a.Servers.Datacenter) {
		return a.saveRemote(ctx, o, begin)
	}
	if a.Replica != nil {
		return a.save(ctx, o, begin)
	}
	return a.saveThere(ctx, o, begin)
}

// AnswerSave writes an archive for another agent.
func (a *Archiver) AnswerSave(ctx context.Context, r *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	o := r.Options
	o.Token = r.Token
	return a.save(ctx, o, func(m mvcc.Meta) io.Writer { return &peer.Writer{Meta: m, Send: send} })
}

// save writes an archive of a view of this server that is as new as o asks for.
func (a *Archiver) save(ctx context.Context, o mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) error {
	view, meta, err := a.Replica.View(ctx, o)
	if err == nil {
		err = a.Replica.MayReplace(o.Token)
	}
	if err != nil {
		return err
	}
	meta.Index, meta.Line = max(view.Index, 1), view.Line()
	_, err = state.WriteArchive(&lateWriter{begin: func() io.Writer { return begin(meta) }}, view.Portable(), a.meta())
	return err
}

// lateWriter begins with the first byte: what fails before that is an error like any
// other.
type lateWriter struct {
	begin func() io.Writer
	to    io.Writer
}

// Write writes on.
func (w *lateWriter) Write(b []byte) (int, error) {
	if w.to == nil {
		w.to = w.begin()
	}
	return w.to.Write(b)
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

// saveThere passes on an archive that a server writes. As long as nothing of one has been
// passed on, it asks the other servers, and then all of them again, for as long as
// requests are held.
func (a *Archiver) saveThere(ctx context.Context, o mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) error {
	for began := time.Now(); ; {
		var last error
		for _, id := range a.Servers.Servers.List() {
			begun, err := a.saveFrom(ctx, id, o, begin)
			switch {
			case err == nil:
				a.Servers.Servers.Served(id)
				return nil
			case ctx.Err() != nil:
				return ctx.Err()
			case begun || !rpc.TryElsewhere(err):
				return err
			}
			a.Servers.Servers.Failed(id)
			last = err
		}
		if time.Since(began) > a.Servers.Hold {
			return a.Servers.None(last)
		}
		if err := forward.Pause(ctx); err != nil {
			return err
		}
	}
}

// errSilent says that a server did not go on with an archive.
var errSilent = errors.New("timed out waiting for snapshot data")

// saveFrom passes on what one server writes, and tells whether any of it was. It gives up
// a server that sends nothing for long.
func (a *Archiver) saveFrom(ctx context.Context, id string, o mvcc.ReadOptions, begin func(mvcc.Meta) io.Writer) (begun bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	first := a.Servers.Hold + callGrace
	silence := time.AfterFunc(first, func() {
		cancel(fmt.Errorf("%w from server %s (timeout: %v per chunk, %v for the first)", errSilent, id, pieceLimit, first))
	})
	defer silence.Stop()
	var to io.Writer
	err = a.Servers.Calls.Query(ctx, id, &rpc.QueryRequest{From: a.Servers.ID, Token: o.Token, Options: o, Query: []byte{peer.Save}}, func(r rpc.Reply) error {
		silence.Stop() // how long the client takes is not the server's fault
		if to == nil {
			to = begin(r.Meta)
		}
		_, err := to.Write(r.Body)
		silence.Reset(pieceLimit)
		return err
	})
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	return to != nil, err
}
