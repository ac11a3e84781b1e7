package consensus

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

const (
	// freshFile is the marker file of a server that has no earlier Raft state, and so must not vote
	// yet. It contains a random nonce that identifies this Raft directory.
	freshFile = "fresh"
	// maxNonceBytes is the size limit of freshFile.
	maxNonceBytes = 256
	// promiseFile holds the data of [Node.KeepPromise]: the first Raft configuration that this
	// server has agreed to during a bootstrap.
	promiseFile = "promise"
	// maxPromiseBytes is the size limit of promiseFile. That file lists the servers of the first
	// configuration, of which there are only a few.
	maxPromiseBytes = 64 << 10
)

// freshness records whether this server is fresh, which means that it started with an empty Raft
// directory. Such a server may have voted or acknowledged entries before its directory was lost,
// and cannot know that. It therefore takes no part in elections and counts in no quorum until a
// leader admits it as a new member.
type freshness struct {
	fs  vfs.FS
	dir string // the Raft directory, or empty for an in-memory node

	mu      sync.Mutex
	nonce   string // empty if the server is not fresh
	promise []byte // the data of Node.KeepPromise, or nil
}

// markFresh writes freshFile, with a new nonce, into the Raft directory dir.
func markFresh(fs vfs.FS, dir string) error {
	return vfs.Replace(fs, filepath.Join(dir, freshFile), []byte(rand.Text()+"\n"))
}

// readFreshness reads freshFile and promiseFile from the Raft directory dir. An in-memory node,
// whose dir is empty, always starts as fresh.
func readFreshness(fs vfs.FS, dir string) (*freshness, error) {
	f := &freshness{fs: fs, dir: dir}
	if dir == "" {
		f.nonce = rand.Text()
		return f, nil
	}
	path := filepath.Join(dir, freshFile)
	data, err := storage.ReadFile(path, maxNonceBytes)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return f, nil
	case err != nil:
		return nil, fmt.Errorf("cannot read the new-server marker: %w", err)
	}
	f.promise, err = storage.ReadFile(filepath.Join(dir, promiseFile), maxPromiseBytes)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("cannot read this server's bootstrap promise: %w", err)
	}
	// The existence of the marker file keeps the server from voting, even if a crash left the file
	// empty. It is safe to generate a new nonce then, because no other server has seen the old one.
	f.nonce = strings.TrimSpace(string(data))
	if f.nonce == "" {
		if err := markFresh(fs, dir); err != nil {
			return nil, fmt.Errorf("cannot write the new-server marker: %w", err)
		}
		return readFreshness(fs, dir)
	}
	return f, nil
}

func (f *freshness) get() (nonce string, fresh bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nonce, f.nonce != ""
}

// clear records that the server is no longer fresh, and so may vote. It removes the marker file and
// the bootstrap promise before it changes the state in memory.
func (f *freshness) clear() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nonce == "" {
		return nil
	}
	if f.dir != "" {
		// Remove the file with the bootstrap promise last. If the server crashes while it still has
		// the marker file, it is still waiting to bootstrap, and must remember its promise.
		for _, name := range []string{freshFile, promiseFile} {
			if err := f.fs.Remove(filepath.Join(f.dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
		if err := f.fs.SyncDir(f.dir); err != nil {
			return err
		}
	}
	f.nonce, f.promise = "", nil
	return nil
}

// storePromise stores which initial Raft configuration this server has agreed to, first on disk and
// then in memory.
func (f *freshness) storePromise(promise []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.nonce == "":
		return ErrHasState
	case len(promise) > maxPromiseBytes:
		return fmt.Errorf("the bootstrap promise has %d bytes, the limit is %d", len(promise), maxPromiseBytes)
	}
	if f.dir != "" {
		if err := vfs.Replace(f.fs, filepath.Join(f.dir, promiseFile), promise); err != nil {
			return err
		}
	}
	f.promise = bytes.Clone(promise)
	return nil
}

// Promise returns the data that was last passed to [Node.KeepPromise], or nil.
func (n *Node) Promise() []byte {
	n.fresh.mu.Lock()
	defer n.fresh.mu.Unlock()
	return n.fresh.promise
}

// KeepPromise stores this server's bootstrap promise, which says what it has agreed with other
// servers about the cluster's first configuration. The node does not interpret the data. The
// promise survives restarts for as long as the server is fresh (see [Node.Uninitialized]). KeepPromise
// returns ErrHasState if the server is not fresh.
func (n *Node) KeepPromise(promise []byte) error {
	if err := n.fresh.storePromise(promise); err != nil {
		return fmt.Errorf("cannot store the bootstrap promise: %w", err)
	}
	return nil
}

// Uninitialized reports whether this server started with an empty Raft directory and has not been admitted
// since. A fresh server does not vote, because it cannot know which votes or acknowledgments it
// gave earlier under the same ID. Uninitialized also returns the nonce that [Node.Admit] requires.
func (n *Node) Uninitialized() (nonce string, fresh bool) { return n.fresh.get() }

// Admit allows a server that started without Raft state to vote (see [Node.Uninitialized]). The leader
// requests this once the server is a non-voter and has caught up, and promotes the server
// afterwards. The nonce identifies the Raft directory, so that a delayed request cannot admit a
// server whose directory has been recreated again.
func (n *Node) Admit(nonce string) error {
	have, fresh := n.fresh.get()
	switch {
	case !fresh:
		return nil
	case have != nonce:
		return fmt.Errorf("%w: it has been recreated", ErrOtherFolder)
	}
	if err := n.fresh.clear(); err != nil {
		return fmt.Errorf("cannot admit this server to elections: %w", err)
	}
	n.cfg.Logger.Info("this server is now eligible to vote")
	return nil
}

// ErrHasState means that the server is or was a member of a cluster.
var ErrHasState = errors.New("this server already has Raft state")

// ErrOtherFolder means that the nonce passed to [Node.Admit] belongs to a Raft directory that the
// server no longer has.
var ErrOtherFolder = errors.New("the request refers to a different Raft directory")
