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

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/sys/private"
)

// savedSnapshot is a saved and verified snapshot.
type savedSnapshot struct {
	path    string
	meta    state.SnapshotFileMeta
	warning string // set if the snapshot may be stale
}

// saveSnapshot downloads a snapshot into a directory. The file gets its final name only after it is
// synced and verified. If that name is a symbolic link, its target is replaced.
func saveSnapshot(ctx context.Context, c *cli.Connection, dir string, name func(state.SnapshotFileMeta) string) (savedSnapshot, error) {
	response, err := c.Open(ctx, "/v1/snapshot", url.Values{})
	if err != nil {
		return savedSnapshot{}, err
	}
	defer response.Close()
	meta, archive, err := peekSnapshot(response)
	if err != nil {
		return savedSnapshot{}, fmt.Errorf("the received snapshot is invalid: %w", err)
	}
	saved := savedSnapshot{path: filepath.Join(dir, name(meta)), warning: staleWarning(response.Header)}
	saved.meta, err = writeSnapshot(saved.path, archive)
	if err != nil {
		return savedSnapshot{}, err
	}
	return saved, nil
}

// peekSnapshot returns a snapshot's metadata and a reader for the entire snapshot.
func peekSnapshot(archive io.Reader) (state.SnapshotFileMeta, io.Reader, error) {
	var head bytes.Buffer
	meta, err := state.PeekSnapshotFile(io.TeeReader(archive, &head))
	return meta, io.MultiReader(&head, archive), err
}

// writeSnapshot atomically replaces the file at path with a verified snapshot.
func writeSnapshot(path string, archive io.Reader) (state.SnapshotFileMeta, error) {
	place, err := atomicfile.Find(path)
	if err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot create the file %s: %w", path, cli.Cause(err))
	}
	if info, err := os.Stat(place.Path); place.Stream || (err == nil && info.IsDir()) {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot create the file %s: it exists and is not a regular file", path)
	}
	dir := filepath.Dir(place.Path)
	file, err := private.CreateTemp(dir, partialPattern)
	if err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot create the file %s: %w", path, cli.Cause(err))
	}
	defer os.Remove(file.Name()) // no effect after the rename
	defer file.Close()
	meta, err := writeVerified(file, archive)
	if err != nil {
		return state.SnapshotFileMeta{}, err
	}
	if err := file.Close(); err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot write the file %s: %w", path, cli.Cause(err))
	}
	if err := os.Rename(file.Name(), place.Path); err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot rename the temporary file to %s: %w", path, cli.Cause(err))
	}
	if err := atomicfile.SyncFolder(dir); err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot sync the directory of %s: %w", path, cli.Cause(err))
	}
	return meta, nil
}

// writeVerified writes a snapshot to a file and verifies it by reading it back.
func writeVerified(file *os.File, archive io.Reader) (state.SnapshotFileMeta, error) {
	n, err := io.Copy(file, io.LimitReader(archive, maxArchive+1))
	switch {
	case err != nil:
		return state.SnapshotFileMeta{}, fmt.Errorf("the transfer failed after %d bytes: %w", n, err)
	case n > maxArchive:
		return state.SnapshotFileMeta{}, fmt.Errorf("the snapshot exceeds the restore limit of %d bytes", int64(maxArchive))
	}
	if err := file.Sync(); err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot write the file: %w", cli.Cause(err))
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("cannot read the file back: %w", cli.Cause(err))
	}
	meta, _, err := state.InspectSnapshotFile(file, state.InspectOptions{})
	if err != nil {
		return state.SnapshotFileMeta{}, fmt.Errorf("the written snapshot is invalid: %w", err)
	}
	return meta, nil
}

// streamSnapshot copies a snapshot to a stream and verifies it in transit.
func streamSnapshot(ctx context.Context, c *cli.Connection, to io.Writer) (savedSnapshot, error) {
	response, err := c.Open(ctx, "/v1/snapshot", url.Values{})
	if err != nil {
		return savedSnapshot{}, err
	}
	defer response.Close()
	sent := &cli.CountingWriter{W: to}
	meta, _, err := state.InspectSnapshotFile(io.TeeReader(response, sent), state.InspectOptions{})
	switch {
	case sent.Err != nil:
		return savedSnapshot{}, fmt.Errorf("the transfer failed after %d bytes: %w", sent.N, sent.Err)
	case err != nil:
		return savedSnapshot{}, fmt.Errorf("the written snapshot is invalid: %w", err)
	}
	return savedSnapshot{meta: meta, warning: staleWarning(response.Header)}, nil
}

// staleWarning returns a warning if the response headers indicate a stale snapshot.
func staleWarning(header http.Header) string {
	if header.Get("X-Consul-Knownleader") == "false" {
		return "the responding server has no known leader: recent changes may be missing"
	}
	ms, err := strconv.ParseInt(header.Get("X-Consul-Lastcontact"), 10, 64)
	if behind := time.Duration(ms) * time.Millisecond; err == nil && behind > maxLastContact {
		return fmt.Sprintf("the responding server was last up to date %s ago: newer changes are missing", behind)
	}
	return ""
}
