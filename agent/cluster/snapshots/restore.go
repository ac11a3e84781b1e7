package snapshots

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

	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Stable log phrases. Operators search logs for them, so they must not change.
const (
	PhraseRestored = "The state was replaced by an archive's"
	PhraseForeign  = "The archive that was restored is that of another cluster"
)

// request holds the options of a snapshot restore, and the caller's ACL token.
type request struct {
	apitype.RestoreOptions
	token string
}

// method returns the RPC method for the request.
func (o request) method() method.Method {
	if o.DryRun {
		return method.DryRestore
	}
	return method.Restore
}

// caller sends an RPC to the leader.
type caller func(context.Context, method.Method, []byte) error

// Restore replaces the cluster state with the contents of a snapshot file. Its report says which
// registrations the restore has kept, and which ACL tokens it has removed, omitted or brought back.
func (a *Manager) Restore(ctx context.Context, w mvcc.WriteOptions, r io.Reader, options apitype.RestoreOptions) (apitype.RestoreReport, error) {
	o := request{options, w.Token}
	if mvcc.IsRemote(w.Datacenter, a.Servers.Datacenter) {
		body, err := a.restoreRemote(ctx, w.Datacenter, r, o)
		return decodeReport(body), err
	}
	file, err := a.spool(r)
	if err != nil {
		return apitype.RestoreReport{}, err
	}
	defer file.drop()
	if a.Replica != nil {
		if err := a.Replica.ScreenReplace(ctx, o.token); err != nil {
			return apitype.RestoreReport{}, err
		}
	}
	return a.restoreOnLeader(ctx, file, o)
}

// ServeRestore restores a snapshot that another agent has uploaded.
func (a *Manager) ServeRestore(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	if r.Remote && len(body) == 0 {
		return a.answerLeader(ctx, r.Token, send)
	}
	return a.answerUploaded(ctx, r.Token, body, false, send)
}

// ServeDryRun reports what a restore of an uploaded snapshot would do.
func (a *Manager) ServeDryRun(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	return a.answerUploaded(ctx, r.Token, body, true, send)
}

func (a *Manager) answerUploaded(ctx context.Context, token string, body []byte, dryRun bool, send func(rpc.Reply) error) error {
	name, o := parseRestore(string(body))
	o.DryRun = dryRun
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
	report, err := a.restore(ctx, *file, request{o, token})
	if err != nil {
		return err
	}
	return method.SendJSON(send, report)
}

// restoreOnLeader restores a snapshot on the leader, which may be this server. It retries, possibly
// with a new leader, only if the restore certainly did not begin.
func (a *Manager) restoreOnLeader(ctx context.Context, file spooled, o request) (report apitype.RestoreReport, err error) {
	tries, foundLeader := 0, false
	err = method.Failover{
		Hold: method.For(a.Servers.Hold), GiveUp: func(last error) error { return last },
		Try: func(string) (retry bool, err error) {
			id, err := a.leader(ctx)
			switch foundLeader = err == nil; {
			case !foundLeader:
				return method.Read.Retry(err), err
			case id == a.Servers.ID:
				report, err = a.restore(ctx, file, o)
				retry = method.Restore.Kind.Retry(err)
			default:
				report, retry, err = a.forwardRestore(ctx, id, file, o)
			}
			tries++
			return retry && tries < restoreTries, err
		},
		Progress: func() bool { return foundLeader }, // an upload can outlast the time allowed for finding a leader
	}.Run(ctx)
	return report, err
}

// leader returns the ID of the leader, which may be this server. A server waits for a leader to be
// elected; a client agent queries a server.
func (a *Manager) leader(ctx context.Context) (string, error) {
	if a.Replica == nil {
		return a.queryLeader(ctx)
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

// queryLeader queries a server for the leader's ID.
func (a *Manager) queryLeader(ctx context.Context) (string, error) {
	reply, err := a.Servers.Query(ctx, mvcc.ReadOptions{}, method.Stats.Request())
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

// spooled is a snapshot stored in a temporary file.
type spooled struct {
	*os.File
}

func (f spooled) drop() {
	_ = f.Close()
	_ = os.Remove(f.Name())
}

// spool copies a snapshot to a temporary file. It verifies the stream as it arrives, so
// invalid data takes neither disk space nor memory.
func (a *Manager) spool(r io.Reader) (spooled, error) {
	f, err := a.Dir.TempFile()
	if err != nil {
		return spooled{}, err
	}
	file, out := spooled{f}, bufio.NewWriter(f)
	if _, _, err = state.InspectSnapshotFile(io.TeeReader(r, out), state.InspectOptions{}); err != nil {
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

// invalid converts the error for an unusable snapshot to an [mvcc.Error], whose code is preserved
// across an RPC.
func invalid(err error) error {
	if mvcc.CodeOf(err) == mvcc.TooLarge {
		return err
	}
	return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
}

// restore replaces the state with the contents of a snapshot file, if this server is the leader.
// The cluster keeps its ID. A NoLeader error means that the restore did not begin.
func (a *Manager) restore(ctx context.Context, file spooled, o request) (report apitype.RestoreReport, err error) {
	if !a.Replica.Node.Leading() {
		return report, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	if err := a.Replica.MayReplace(o.token); err != nil {
		return report, err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return report, err
	}
	meta, view, err := state.VerifySnapshotFile(io.NewSectionReader(file, 0, size), nil)
	if err != nil {
		debug.FreeOSMemory() // the partly loaded state may have filled the memory
		return report, invalid(err)
	}
	own, theirs, isOwn := a.Replica.Machine.View().Cluster(), view.Cluster(), a.Replica.Machine.View().Owns(view)
	// Another cluster's snapshot keeps its tokens. The operator of a staging cluster needs production's
	// token after each restore, although it was deleted after the previous one.
	revive := o.ReviveTokens || !isOwn
	view = a.planTokens(view.Portable(), o.token, revive, &report)
	if err := a.admitStores(view, o.DiscardStores); err != nil {
		return report, err
	}
	restore, err := a.plan(view, !o.DiscardRegistrations, revive, &report)
	if err != nil || o.DryRun {
		return report, err
	}
	planned := view.ACL
	if err := a.replace(ctx, meta, view, restore); err != nil {
		return report, err
	}
	a.reportLateDeletions(planned, &report)
	a.Logger.Info(PhraseRestored, "index", meta.Index, "taken", meta.At, "from_datacenter", meta.Datacenter, "from_cluster", hex.EncodeToString(theirs[:]),
		"kept_instances", report.Kept, "undone_tokens", report.UndoneTokenCount, "revived_tokens", report.RevivedTokenCount,
		"omitted_tokens", report.OmittedTokenCount, "kept_tokens", report.KeptTokenCount, "detail", "restored a snapshot")
	if !isOwn {
		a.Logger.Warn(PhraseForeign, "cluster", hex.EncodeToString(own[:]), "from_cluster", hex.EncodeToString(theirs[:]),
			"from_datacenter", meta.Datacenter, "from_servers", serversOf(meta),
			"detail", "the restored snapshot is from a different cluster", incident.DataReplaced.Attr())
	}
	return report, nil
}

// serversOf returns the addresses of the servers in the cluster that a snapshot was taken from.
func serversOf(meta state.SnapshotFileMeta) string {
	var list []string
	for _, s := range meta.Configuration.Servers {
		list = append(list, s.Address)
	}
	return strings.Join(list, ", ")
}

// forwardRestore uploads a snapshot to the leader with the given ID, and asks that leader to
// restore it. retry reports whether it is safe to try again.
func (a *Manager) forwardRestore(ctx context.Context, id string, file spooled, o request) (report apitype.RestoreReport, retry bool, err error) {
	var response []byte
	call := func(ctx context.Context, m method.Method, body []byte) (err error) {
		response, err = a.Servers.CallFor(ctx, id, mvcc.WriteOptions{Token: o.token}, m.Request(body))
		return err
	}
	name := newUploadID()
	if err := sendUpload(ctx, call, id, name, file); err != nil {
		return report, method.Read.Retry(err), err // a new upload starts from the beginning
	}
	limited, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	if a.Replica != nil {
		limited, cancel = a.Replica.WhileLeads(limited, id, leaderGrace)
		defer cancel()
	}
	err = requestRestore(limited, call, name, o)
	if o.DryRun { // a dry run changes nothing, so it is retried like a read
		return decodeReport(response), method.Read.Retry(err) || mvcc.CodeOf(err) == mvcc.Unknown, err
	}
	// The code mvcc.Unknown means that the leader no longer has the upload, for example after a
	// restart. Nothing was restored, so it is safe to retry.
	return decodeReport(response), method.Restore.Kind.Retry(err) || mvcc.CodeOf(err) == mvcc.Unknown, a.Servers.UncertainCall(ctx, id, err)
}

// These suffixes encode the options of a restore RPC. They follow the upload ID, in this order.
const storesSuffix, registrationsSuffix, tokensSuffix = " discard-stores", " discard-registrations", " revive-tokens"

// requestRestore asks the leader to restore an upload.
func requestRestore(ctx context.Context, call caller, name string, o request) error {
	if o.DiscardStores {
		name += storesSuffix
	}
	if o.DiscardRegistrations {
		name += registrationsSuffix
	}
	if o.ReviveTokens {
		name += tokensSuffix
	}
	return call(ctx, o.method(), []byte(name))
}

func parseRestore(body string) (name string, o apitype.RestoreOptions) {
	name, o.ReviveTokens = strings.CutSuffix(body, tokensSuffix)
	name, o.DiscardRegistrations = strings.CutSuffix(name, registrationsSuffix)
	name, o.DiscardStores = strings.CutSuffix(name, storesSuffix)
	return name, o
}

// uploadIDLength is the length of an upload ID in bytes. It is part of the wire protocol.
const uploadIDLength = 36

// newUploadID returns an unguessable upload ID.
func newUploadID() string {
	var b [uploadIDLength / 2]byte
	_, _ = rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

// sendUpload sends a snapshot to the server with the given ID, with one call per chunk.
func sendUpload(ctx context.Context, call caller, id, name string, file spooled) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	buffer := make([]byte, method.PieceSize)
	for {
		n, err := io.ReadFull(file, buffer)
		if n > 0 {
			limited, cancel := context.WithTimeout(ctx, route.ChunkTimeout)
			err := call(limited, method.Upload, append([]byte(name), buffer[:n]...))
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
