package snapshotcmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// savedArchive is a snapshot on disk that was read back and found whole.
type savedArchive struct {
	path    string
	meta    state.ArchiveMeta
	warning string // what may be wrong with the state itself; empty is nothing
}

// saveArchive writes a snapshot of the cluster to a file in a folder. It gets its
// name, which may depend on what it says, only after it was read back from
// disk, checked, and is safe there. Where the name is a link, the file that it leads to
// is replaced.
func saveArchive(ctx context.Context, c *cli.Connection, folder string, name func(state.ArchiveMeta) string) (savedArchive, error) {
	answer, err := c.Open(ctx, "/v1/snapshot", url.Values{})
	if err != nil {
		return savedArchive{}, err
	}
	defer answer.Close()
	meta, archive, err := peekArchive(answer)
	if err != nil {
		return savedArchive{}, fmt.Errorf("what was sent cannot be restored: %w", err)
	}
	saved := savedArchive{path: filepath.Join(folder, name(meta)), warning: doubt(answer.Header)}
	if saved.meta, err = writeArchive(saved.path, archive); err != nil {
		return savedArchive{}, err
	}
	return saved, nil
}

// peekArchive reads what an archive says of itself, and returns the archive from its
// beginning.
func peekArchive(archive io.Reader) (state.ArchiveMeta, io.Reader, error) {
	var head bytes.Buffer
	meta, err := state.PeekArchive(io.TeeReader(archive, &head))
	return meta, io.MultiReader(&head, archive), err
}

// writeArchive replaces the file behind a path by an archive, once that is whole.
func writeArchive(path string, archive io.Reader) (state.ArchiveMeta, error) {
	place, err := files.Find(path)
	if err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot make the file %s: %w", path, cli.Cause(err))
	}
	if info, err := os.Stat(place.Path); place.Stream || err == nil && info.IsDir() {
		return state.ArchiveMeta{}, fmt.Errorf("cannot make the file %s: there is something else of that name", path)
	}
	folder := filepath.Dir(place.Path)
	file, err := os.CreateTemp(folder, partialPattern)
	if err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot make the file %s: %w", path, cli.Cause(err))
	}
	defer os.Remove(file.Name()) // nothing is there any more once it has its name
	defer file.Close()
	meta, err := writeVerified(file, archive)
	if err != nil {
		return state.ArchiveMeta{}, err
	}
	if err := file.Close(); err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot write the file %s: %w", path, cli.Cause(err))
	}
	if err := os.Rename(file.Name(), place.Path); err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot give the file its name, %s: %w", path, cli.Cause(err))
	}
	if err := files.SyncFolder(folder); err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot tell whether the name of the file %s is safe on disk: %w", path, cli.Cause(err))
	}
	return meta, nil
}

// writeVerified writes an archive to a file, and reads it back.
func writeVerified(file *os.File, archive io.Reader) (state.ArchiveMeta, error) {
	n, err := io.Copy(file, io.LimitReader(archive, maxArchive+1))
	switch {
	case err != nil:
		return state.ArchiveMeta{}, fmt.Errorf("it broke off after %d bytes: %w", n, err)
	case n > maxArchive:
		return state.ArchiveMeta{}, fmt.Errorf("it is larger than the limit of %d bytes, and could not be restored", int64(maxArchive))
	}
	if err := file.Sync(); err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot write the file: %w", cli.Cause(err))
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("cannot read the file back: %w", cli.Cause(err))
	}
	meta, _, err := state.InspectArchive(file, state.InspectOptions{})
	if err != nil {
		return state.ArchiveMeta{}, fmt.Errorf("what was written cannot be restored: %w", err)
	}
	return meta, nil
}

// streamArchive writes a snapshot of the cluster to who reads it at once, and checks
// it on its way: nothing of it has to be kept here.
func streamArchive(ctx context.Context, c *cli.Connection, to io.Writer) (savedArchive, error) {
	answer, err := c.Open(ctx, "/v1/snapshot", url.Values{})
	if err != nil {
		return savedArchive{}, err
	}
	defer answer.Close()
	sent := &cli.CountingWriter{W: to}
	meta, _, err := state.InspectArchive(io.TeeReader(answer, sent), state.InspectOptions{})
	switch {
	case sent.Err != nil:
		return savedArchive{}, fmt.Errorf("it broke off after %d bytes: %w", sent.N, sent.Err)
	case err != nil:
		return savedArchive{}, fmt.Errorf("what was written cannot be restored: %w", err)
	}
	return savedArchive{meta: meta, warning: doubt(answer.Header)}, nil
}

// doubt says why a state may not be the newest.
func doubt(header http.Header) string {
	if header.Get("X-Consul-Knownleader") == "false" {
		return "the server that answered knows no leader: the newest changes may be missing"
	}
	ms, err := strconv.ParseInt(header.Get("X-Consul-Lastcontact"), 10, 64)
	if behind := time.Duration(ms) * time.Millisecond; err == nil && behind > oldContact {
		return fmt.Sprintf("the server that answered last heard from the leader %s ago: newer changes are missing", behind)
	}
	return ""
}
