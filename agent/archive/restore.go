package archive

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Phrases that people search logs for. They do not change.
const (
	PhraseRestored = "The state was replaced by an archive's"
	PhraseForeign  = "The archive that was restored is that of another cluster"
)

// Restore replaces the state by that of an archive.
func (a *Archiver) Restore(ctx context.Context, dc string, r io.Reader) error {
	return a.restoreStream(ctx, dc, r, false)
}

func (a *Archiver) restoreStream(ctx context.Context, dc string, r io.Reader, discard bool) error {
	if mvcc.IsRemote(dc, a.Servers.Datacenter) {
		return a.restoreRemote(ctx, dc, r, discard)
	}
	file, err := a.spool(r)
	if err != nil {
		return err
	}
	defer file.drop()
	return a.restoreSomewhere(ctx, file, discard)
}

// AnswerRestore restores an archive that another agent has uploaded.
func (a *Archiver) AnswerRestore(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	if r.Remote && len(body) == 0 {
		return a.answerLeader(ctx, r.Token, send)
	}
	name, discard := strings.CutSuffix(string(body), discardSuffix)
	it := a.uploads.claim(name)
	if it == nil {
		return errNoUpload
	}
	defer a.uploads.release(it)
	it.mu.Lock()
	file := it.file
	it.mu.Unlock()
	if file == nil {
		return errNoUpload
	}
	if err := a.restore(mvcc.WithToken(ctx, r.Token), *file, discard); err != nil {
		return err
	}
	return send(rpc.Reply{})
}

// restoreSomewhere has the leader restore an archive. It tries again, with another leader
// if there is one by then, only if the restore certainly did not begin.
func (a *Archiver) restoreSomewhere(ctx context.Context, file spooled, discard bool) error {
	began := time.Now() // to look for a leader
	for tries := 1; ; {
		id, err := a.leader(ctx)
		if err == nil {
			if id == a.Servers.ID {
				err = a.restore(ctx, file, discard)
			} else {
				err = a.restoreThere(ctx, id, file, discard)
			}
			if err == nil || ctx.Err() != nil || !restoreAgain(err) || tries >= restoreTries {
				return err
			}
			began = time.Now()
			tries++
		} else if ctx.Err() != nil || !rpc.TryElsewhere(err) || time.Since(began) > a.Servers.Hold {
			return err
		}
		if err := forward.Pause(ctx); err != nil {
			return err
		}
	}
}

// notBegun marks the error of a restore that did not begin, and may do better at another
// try.
type notBegun struct{ error }

// Unwrap returns what went wrong.
func (e notBegun) Unwrap() error { return e.error }

// restoreAgain reports whether a restore certainly did not begin, and may do better at
// another try.
func restoreAgain(err error) bool {
	var early notBegun
	switch mvcc.CodeOf(err) {
	case mvcc.NoLeader, mvcc.NotReady:
		return true
	}
	return errors.As(err, &early)
}

// leader returns the ID of the server that leads, which may be this one. A server waits
// for one; a client agent asks a server.
func (a *Archiver) leader(ctx context.Context) (string, error) {
	if a.Replica == nil {
		return a.leaderThere(ctx)
	}
	held, cancel := context.WithTimeout(ctx, a.Servers.Hold)
	defer cancel()
	if err := a.Replica.WaitLeader(held); err != nil {
		return "", err
	}
	if a.Replica.Node.Leading() {
		return a.Servers.ID, nil
	}
	return a.Replica.LivingLeader()
}

// leaderThere asks a server which one leads.
func (a *Archiver) leaderThere(ctx context.Context) (string, error) {
	reply, err := a.Servers.Query(ctx, mvcc.ReadOptions{}, []byte{peer.Stats})
	if err != nil {
		return "", err
	}
	var stats struct{ Leader string }
	if err := json.Unmarshal(reply.Body, &stats); err != nil {
		return "", fmt.Errorf("cannot determine the leader: %w", err)
	}
	if stats.Leader == "" {
		return "", &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	return stats.Leader, nil
}

// spooled is an archive in a file of its own.
type spooled struct {
	*os.File
}

func (f spooled) drop() {
	_ = f.Close()
	_ = os.Remove(f.Name())
}

// spool copies a snapshot to a temporary file. It verifies the stream as it arrives, so
// invalid data takes neither disk space nor memory.
func (a *Archiver) spool(r io.Reader) (spooled, error) {
	f, err := a.TempFile()
	if err != nil {
		return spooled{}, err
	}
	file, out := spooled{f}, bufio.NewWriter(f)
	if _, _, err = state.InspectArchive(io.TeeReader(r, out), state.InspectOptions{}); err != nil {
		err = invalid(err)
	}
	if writeErr := out.Flush(); writeErr != nil { // also reports earlier write errors
		err = fmt.Errorf("cannot write the snapshot to a temporary file: %w", writeErr)
	}
	if err != nil {
		file.drop()
		_, _ = io.CopyN(io.Discard, r, maxDrainBytes)
		return spooled{}, err
	}
	return file, nil
}

// invalid gives the error for an unusable snapshot a code that survives an RPC.
func invalid(err error) error {
	if mvcc.CodeOf(err) == mvcc.TooLarge {
		return err
	}
	return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
}

// restore replaces the state by an archive's, if this server leads. The cluster keeps its
// ID. An error without a leader is one of a restore that did not begin.
func (a *Archiver) restore(ctx context.Context, file spooled, discard bool) error {
	if !a.Replica.Node.Leading() {
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	if err := a.Replica.MayReplace(mvcc.TokenOf(ctx)); err != nil {
		return err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	meta, view, err := state.LoadArchive(io.NewSectionReader(file, 0, size), size)
	if err != nil {
		debug.FreeOSMemory() // the partial view may have filled the memory
		return invalid(err)
	}
	view = view.Portable()
	if err := a.admitStores(view, discard); err != nil {
		return err
	}
	own, theirs := a.Replica.Machine.View().Cluster(), view.Cluster()
	if err := a.replace(ctx, meta, view); err != nil {
		return err
	}
	a.Logger.Info(PhraseRestored, "index", meta.Index, "taken", meta.At, "from_datacenter", meta.Datacenter, "from_cluster", hex.EncodeToString(theirs[:]))
	if own != theirs {
		a.Logger.Warn(PhraseForeign, "cluster", hex.EncodeToString(own[:]), "from_cluster", hex.EncodeToString(theirs[:]),
			"from_datacenter", meta.Datacenter, "from_servers", serversOf(meta))
	}
	return nil
}

// serversOf lists the addresses of the servers that an archive was taken of.
func serversOf(meta state.ArchiveMeta) string {
	var list []string
	for _, s := range meta.Configuration.Servers {
		list = append(list, s.Address)
	}
	return strings.Join(list, ", ")
}

// restoreThere sends an archive to a server, and has it restored.
func (a *Archiver) restoreThere(ctx context.Context, id string, file spooled, discard bool) error {
	token := newToken()
	if err := uploadWith(ctx, a.Servers.Call, id, token, file); err != nil {
		if ctx.Err() == nil && rpc.TryElsewhere(err) {
			err = notBegun{err}
		}
		return err
	}
	limited, cancel := context.WithTimeout(ctx, restoreLimit)
	defer cancel()
	if a.Replica != nil {
		limited, cancel = a.Replica.WhileLeads(limited, id, leaderGrace)
		defer cancel()
	}
	request := append([]byte{peer.Restore}, token...)
	var err error
	if discard {
		_, err = a.Servers.Call(limited, id, append(request, discardSuffix...))
	}
	// An older leader takes the suffix for part of an unknown name. It has no stores to discard.
	if !discard || mvcc.CodeOf(err) == mvcc.Unknown {
		_, err = a.Servers.Call(limited, id, request)
	}
	if rpc.Unsent(err) || mvcc.CodeOf(err) == mvcc.Unknown { // the server may have been started anew
		return notBegun{err}
	}
	return a.Servers.UncertainCall(ctx, id, err)
}

// tokenLength is how many bytes name an upload. It crosses the wire.
const tokenLength = 36

// newToken makes a name for an upload that nobody guesses.
func newToken() string {
	var b [tokenLength / 2]byte
	_, _ = rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

// uploadWith sends a snapshot to a server, with one call per chunk.
func uploadWith(ctx context.Context, call func(context.Context, string, []byte) ([]byte, error), id, token string, file spooled) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	buffer := make([]byte, peer.PieceSize)
	for {
		n, err := io.ReadFull(file, buffer)
		if n > 0 {
			query := append(append([]byte{peer.Upload}, token...), buffer[:n]...)
			limited, cancel := context.WithTimeout(ctx, pieceLimit)
			_, err := call(limited, id, query)
			cancel()
			if err != nil {
				return fmt.Errorf("cannot upload the snapshot to server %s: %w", id, err)
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return &mvcc.Error{Code: mvcc.Internal, Text: "cannot read the temporary snapshot file: " + err.Error()}
		}
	}
}
