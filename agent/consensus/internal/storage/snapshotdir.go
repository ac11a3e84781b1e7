package storage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// snapshotDir is the directory of Raft's file snapshot store.
	snapshotDir = "snapshots"
	// snapshotMeta is the metadata file of a snapshot.
	snapshotMeta = "meta.json"
	// snapshotState is the file that holds the serialized state.
	snapshotState = "state.bin"
	// snapshotUnfinished is the suffix of the directory of a snapshot that is still being written.
	snapshotUnfinished = ".tmp"
	// maxMetaBytes limits the metadata file, which has one record per server.
	maxMetaBytes = 1 << 20
)

// snapshotName is the parsed name of a snapshot directory: the term and index of its
// last entry, and the time in milliseconds. The zero value means no snapshot.
type snapshotName struct {
	text              string
	term, index, time uint64
}

// snapshotNames returns the completed snapshots in a Raft directory, newest first.
func snapshotNames(dir string) ([]snapshotName, error) {
	directory := filepath.Join(dir, snapshotDir)
	entries, err := os.ReadDir(directory)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the snapshot directory: %w", err)
	}
	var names []snapshotName
	for _, entry := range entries {
		if !entry.IsDir() || strings.HasSuffix(entry.Name(), snapshotUnfinished) {
			continue
		}
		name, err := parseSnapshotName(entry.Name())
		if err != nil {
			return nil, fmt.Errorf("cannot use the snapshot directory: %s is not a snapshot (%w); move it elsewhere", filepath.Join(directory, entry.Name()), err)
		}
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b snapshotName) int { return b.compare(a) })
	return names, nil
}

// parseSnapshotName parses the name of a snapshot directory.
func parseSnapshotName(text string) (snapshotName, error) {
	name := snapshotName{text: text}
	parts := strings.Split(text, "-")
	if len(parts) != 3 {
		return name, errors.New("its name is not term-index-time")
	}
	for i, into := range []*uint64{&name.term, &name.index, &name.time} {
		number, err := strconv.ParseUint(parts[i], 10, 64)
		if err != nil || strconv.FormatUint(number, 10) != parts[i] {
			return name, fmt.Errorf("%q in its name is not a number", parts[i])
		}
		*into = number
	}
	return name, nil
}

// compare orders snapshots by age, as Raft does.
func (n snapshotName) compare(other snapshotName) int {
	return cmp.Or(cmp.Compare(n.term, other.term), cmp.Compare(n.index, other.index), cmp.Compare(n.time, other.time))
}

// checkSnapshots removes incomplete snapshots, and returns an error if the metadata of the newest
// snapshot is invalid, because Raft would silently skip that snapshot. Raft verifies the state file
// itself when it opens it. An invalid older snapshot causes only a warning, because its removal may
// have been interrupted.
func checkSnapshots(dir string, logger hclog.Logger) error {
	if err := removeUnfinished(dir, logger); err != nil {
		return err
	}
	names, err := snapshotNames(dir)
	if err != nil || len(names) == 0 {
		return err
	}
	for i, name := range names {
		path := filepath.Join(dir, snapshotDir, name.text, snapshotMeta)
		err := checkMeta(path, name)
		if err != nil && i == 0 {
			return damaged(path, dir, err)
		}
		if err != nil {
			logger.Warn("an older snapshot cannot be used", "path", path, "error", err)
		}
	}
	return nil
}

// checkMeta verifies that the metadata of a snapshot matches its name.
func checkMeta(path string, name snapshotName) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Size() > maxMetaBytes {
		return fmt.Errorf("the file has %d bytes, the limit is %d", info.Size(), maxMetaBytes)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return parseMeta(data, name)
}

// newestMeta returns the metadata of the newest snapshot, or nil if there is none.
func newestMeta(dir string) (snapshotName, *raft.SnapshotMeta, error) {
	names, err := snapshotNames(dir)
	if err != nil || len(names) == 0 {
		return snapshotName{}, nil, err
	}
	path := filepath.Join(dir, snapshotDir, names[0].text, snapshotMeta)
	data, err := ReadFile(path, maxMetaBytes)
	if err != nil {
		return names[0], nil, damaged(path, dir, err)
	}
	if err := parseMeta(data, names[0]); err != nil {
		return names[0], nil, damaged(path, dir, err)
	}
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(data, &meta); err != nil {
		return names[0], nil, damaged(path, dir, err)
	}
	return names[0], &meta, nil
}

// parseMeta validates the content of a metadata file.
func parseMeta(data []byte, name snapshotName) error {
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(data, &meta); err != nil {
		return err
	}
	switch {
	case meta.ID != name.text || meta.Term != name.term || meta.Index != name.index:
		return fmt.Errorf("it describes snapshot %q of entry %d in term %d", meta.ID, meta.Index, meta.Term)
	case meta.Version < 1 || meta.Version > raft.SnapshotVersionMax:
		return fmt.Errorf("unsupported snapshot version %d; versions 1 to %d are supported", meta.Version, raft.SnapshotVersionMax)
	case len(meta.Configuration.Servers) == 0:
		return errors.New("the snapshot's Raft configuration is empty")
	}
	return nil
}

// removeUnfinished removes snapshots that a crash left incomplete.
func removeUnfinished(dir string, logger hclog.Logger) error {
	directory := filepath.Join(dir, snapshotDir)
	entries, err := os.ReadDir(directory)
	if err != nil {
		return fmt.Errorf("cannot read the snapshot directory: %w", err)
	}
	for _, entry := range entries {
		if !entry.IsDir() || !strings.HasSuffix(entry.Name(), snapshotUnfinished) {
			continue
		}
		path := filepath.Join(directory, entry.Name())
		logger.Info("removing an incomplete snapshot", "path", path)
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("cannot remove an unfinished snapshot: %w", err)
		}
	}
	return nil
}

// removeOlderSnapshots removes all completed snapshots except the newest.
func removeOlderSnapshots(dir string, logger hclog.Logger) error {
	names, err := snapshotNames(dir)
	for _, name := range names[min(1, len(names)):] {
		path := filepath.Join(dir, snapshotDir, name.text)
		logger.Info("removing an older snapshot because disk space is low", "path", path)
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
