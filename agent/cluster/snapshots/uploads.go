package snapshots

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ServeUpload receives one chunk of a snapshot that another agent uploads for a restore.
func (a *Manager) ServeUpload(_ context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	if len(body) < uploadIDLength {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("a snapshot chunk of %d bytes is shorter than its upload ID of %d bytes", len(body), uploadIDLength)}
	}
	if !a.Replica.Node.Leading() {
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	if err := a.Replica.MayReplace(r.Token); err != nil {
		return err
	}
	size, err := a.uploads.appendChunk(string(body[:uploadIDLength]), body[uploadIDLength:])
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: binary.BigEndian.AppendUint64(nil, uint64(size))})
}

// uploads tracks the snapshots that are being uploaded in chunks. An idle upload expires after
// uploadIdleTimeout.
type uploads struct {
	tempFile func() (*os.File, error)

	mu     sync.Mutex
	closed bool
	open   map[string]*upload // by upload ID
	held   int                // number of unreleased uploads, including those being restored
	bytes  int64              // total size of the unreleased uploads
}

// upload is one uploaded snapshot. Only one goroutine at a time uses its file.
type upload struct {
	size int64 // bytes written or being written
	idle *time.Timer

	mu   sync.Mutex
	file *spooled // nil before the first chunk and after release
	gone bool
}

// appendChunk appends a chunk to an upload and returns the upload's new size in bytes. The first chunk
// creates the upload.
func (u *uploads) appendChunk(token string, piece []byte) (size int64, err error) {
	it, err := u.admit(token, int64(len(piece)))
	if err == nil {
		size, err = it.write(u.tempFile, piece)
	}
	if err != nil && it != nil {
		u.drop(token, it)
	}
	return size, err
}

// admit reserves space for a chunk, and creates the upload if necessary. On error, it still returns
// the upload if one already exists, and nil otherwise.
func (u *uploads) admit(token string, size int64) (*upload, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	it := u.open[token]
	switch {
	case u.closed:
		return it, &mvcc.Error{Code: mvcc.ShuttingDown, Text: "the agent is shutting down"}
	case it == nil && u.held >= maxUploads:
		return it, &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf("%d snapshot uploads are in progress, which is the limit: try again later", u.held)}
	case u.bytes+size > maxUploadBytes:
		return it, &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf("snapshot uploads in progress total %d bytes; the limit is %d: try again later", u.bytes, int64(maxUploadBytes))}
	}
	if it == nil {
		it = &upload{}
		it.idle = time.AfterFunc(uploadIdleTimeout, func() { u.drop(token, it) })
		if u.open == nil {
			u.open = map[string]*upload{}
		}
		u.open[token] = it
		u.held++
	}
	it.idle.Reset(uploadIdleTimeout)
	it.size += size
	u.bytes += size
	return it, nil
}

// write appends a chunk to the file. The first call creates the file.
func (it *upload) write(tempFile func() (*os.File, error), piece []byte) (int64, error) {
	it.mu.Lock()
	defer it.mu.Unlock()
	if it.gone {
		return 0, errNoUpload
	}
	if it.file == nil {
		f, err := tempFile()
		if err != nil {
			return 0, err
		}
		it.file = &spooled{f}
	}
	if _, err := it.file.Write(piece); err != nil {
		return 0, fmt.Errorf("cannot write the uploaded snapshot to a temporary file: %w", err)
	}
	return it.file.Seek(0, io.SeekCurrent)
}

// errNoUpload is returned for an upload that was discarded or never received. Its error code tells
// other agents that nothing was restored.
var errNoUpload = &mvcc.Error{Code: mvcc.Unknown, Text: "the snapshot upload is unknown or has expired"}

// claim removes an upload from the uploads in progress and returns it, or nil if it is unknown. The
// caller becomes its sole owner and must release it.
func (u *uploads) claim(token string) *upload {
	u.mu.Lock()
	defer u.mu.Unlock()
	it := u.open[token]
	if it == nil {
		return nil
	}
	it.idle.Stop()
	delete(u.open, token)
	return it
}

// drop discards an upload, unless a restore has already taken it with [uploads.claim].
func (u *uploads) drop(token string, it *upload) {
	u.mu.Lock()
	mine := u.open[token] == it
	if mine {
		it.idle.Stop()
		delete(u.open, token)
	}
	u.mu.Unlock()
	if mine {
		u.release(it)
	}
}

// release frees the temporary file of an upload, and subtracts the upload from the totals that
// limit further uploads. The caller must have removed it from the uploads in progress.
func (u *uploads) release(it *upload) {
	it.mu.Lock()
	it.gone = true
	if it.file != nil {
		it.file.drop()
		it.file = nil
	}
	it.mu.Unlock()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.held--
	u.bytes -= it.size
}

// close discards all open uploads and rejects new ones.
func (u *uploads) close() error {
	u.mu.Lock()
	u.closed = true
	open := maps.Clone(u.open)
	u.mu.Unlock()
	for token, it := range open {
		u.drop(token, it)
	}
	return nil
}
