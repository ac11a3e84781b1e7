package archive

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// AnswerUpload takes a piece of an archive that another agent sends here to have it
// restored.
func (a *Archiver) AnswerUpload(_ context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	if len(body) < tokenLength {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("a snapshot chunk of %d bytes is shorter than its upload ID of %d bytes", len(body), tokenLength)}
	}
	if !a.Replica.Node.Leading() {
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
	}
	if err := a.Replica.MayReplace(r.Token); err != nil {
		return err
	}
	size, err := a.uploads.take(string(body[:tokenLength]), body[tokenLength:])
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: binary.BigEndian.AppendUint64(nil, uint64(size))})
}

// uploads are archives that come in pieces. One that nobody goes on with is let go
// by time.
type uploads struct {
	tempFile func() (*os.File, error)

	mu     sync.Mutex
	closed bool
	open   map[string]*upload // by token
	held   int                // how many have a file, those that are being restored among them
	bytes  int64              // of all that have a file
}

// upload is one archive. Its file is used by one at a time.
type upload struct {
	size    int64 // what was taken, or is being written
	silence *time.Timer

	mu   sync.Mutex
	file *spooled // nil before the first piece, and once it was let go
	gone bool
}

// take adds a piece to an upload, which the first piece begins, and returns how many bytes
// the upload has then.
func (u *uploads) take(token string, piece []byte) (size int64, err error) {
	it, err := u.admit(token, int64(len(piece)))
	if err == nil {
		size, err = it.write(u.tempFile, piece)
	}
	if err != nil && it != nil {
		u.drop(token, it)
	}
	return size, err
}

// admit finds room for a piece. The upload is nil if there is none of it yet.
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
		it.silence = time.AfterFunc(uploadLimit, func() { u.drop(token, it) })
		if u.open == nil {
			u.open = map[string]*upload{}
		}
		u.open[token] = it
		u.held++
	}
	it.silence.Reset(uploadLimit)
	it.size += size
	u.bytes += size
	return it, nil
}

// write adds a piece to the file, which the first one makes.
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

// errNoUpload says that an archive was let go, or never came. Its kind is the one
// by which other agents know that nothing was restored.
var errNoUpload = &mvcc.Error{Code: mvcc.Unknown, Text: "the snapshot upload is unknown or has expired"}

// claim takes an upload out, for one who drops it afterwards. Nobody else will.
func (u *uploads) claim(token string) *upload {
	u.mu.Lock()
	defer u.mu.Unlock()
	it := u.open[token]
	if it == nil {
		return nil
	}
	it.silence.Stop()
	delete(u.open, token)
	return it
}

// drop lets go of an upload, unless somebody claimed it.
func (u *uploads) drop(token string, it *upload) {
	u.mu.Lock()
	mine := u.open[token] == it
	if mine {
		it.silence.Stop()
		delete(u.open, token)
	}
	u.mu.Unlock()
	if mine {
		u.release(it)
	}
}

// release gives back what an upload held that is no longer among the open ones.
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

// close drops all.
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
