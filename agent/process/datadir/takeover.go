package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/muster-sd/muster/internal/text/charset"
)

// The gossip state is normally in serfDir. In a directory that was taken over from Consul, serfDir
// belongs to Consul, so Muster uses gossipDir.
const (
	serfDir   = "serf"
	gossipDir = "gossip"
)

// OpenClient is like [Open], but for a client agent, which may also take over the directory of a
// Consul client. gossipKey is the configured gossip key, or nil.
//
// Consul does not lock its directory, so only its ports show whether it is still running.
// OpenClient therefore writes nothing to such a directory. The caller must bind its ports, and then
// call [Dir.Claim].
func OpenClient(path string, gossipKey []byte) (*Dir, error) {
	if !isConsulClient(path) {
		return Open(path)
	}
	if err := checkGossipKey(path, gossipKey); err != nil {
		return nil, fmt.Errorf("the data directory %s belongs to Consul; Muster cannot take it over and has not modified it: %w", path, err)
	}
	return &Dir{path: path, shared: true}, nil
}

// Claim locks a Consul client's directory, and reports whether Muster uses it for the first
// time. It does nothing for any other directory, or a nil one.
func (d *Dir) Claim() (first bool, err error) {
	if d == nil || d.lock != nil {
		return false, nil
	}
	// Write the format file first. If a crash left the lock file without it, the next start would
	// treat the directory as damaged.
	if first = !exists(d.path, formatFile); first {
		if err := d.write(formatFile, []byte(sharedFormat), 0o600); err != nil {
			return false, fmt.Errorf("cannot write to the data directory %s; run Muster as the user that ran Consul: %w", d.path, err)
		}
	}
	d.lock, err = lockDir(d.path)
	if err != nil {
		return false, err
	}
	return first, d.removeUnfinished()
}

// Gossip returns the directory for the gossip keyring and the last known members.
func (d *Dir) Gossip() string {
	if d.shared {
		return filepath.Join(d.path, gossipDir)
	}
	return filepath.Join(d.path, serfDir)
}

// isConsulClient reports whether a Consul client created the directory. Muster may have used
// it since.
func isConsulClient(path string) bool {
	if holdsAnything(filepath.Join(path, raftDir)) {
		return false
	}
	if format, err := os.ReadFile(filepath.Join(path, formatFile)); !errors.Is(err, fs.ErrNotExist) {
		return string(format) == sharedFormat
	}
	program, sign := findForeignState(path)
	return program == "Consul" && !exists(path, seenFile) && (sign == consulOnlyFile || findMusterFile(path) == "" || exists(path, gossipDir))
}

// checkGossipKey returns an error if the agent would be able to gossip with the Consul cluster,
// because both use the same key or no key. The agent would then respond to Consul's probes, so
// Consul would never mark the node as failed, and the two member lists would merge.
func checkGossipKey(path string, key []byte) error {
	const fix = `set encrypt to the Muster cluster's key, which must differ from Consul's ("muster keygen" creates one)`
	file := filepath.Join(path, serfDir, KeyringFile)
	keys, err := readKeyring(file)
	switch {
	case err != nil:
		return fmt.Errorf("cannot compare encrypt with Consul's gossip keys in %s: %w", file, err)
	case slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }):
		return fmt.Errorf("encrypt is one of Consul's gossip keys in %s, so the two clusters would mix: %s", file, fix)
	case len(keys) > 0 || len(key) > 0 || exists(path, gossipDir, KeyringFile):
		return nil
	case exists(path, formatFile) && !exists(path, serfDir):
		return nil // the operator removed Consul's state after the migration
	}
	return errors.New("neither Consul nor this agent has a gossip key, so the two clusters would mix: " + fix)
}

// readKeyring returns the keys in a keyring file, or none if it does not exist.
func readKeyring(path string) (keys [][]byte, err error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	// The JSON error is not returned, because it may quote a key.
	if json.NewDecoder(io.LimitReader(charset.NewReader(file), maxKeyring)).Decode(&keys) != nil {
		return nil, fmt.Errorf("expected a JSON array of base64-encoded keys, of at most %d bytes", maxKeyring)
	}
	return keys, nil
}

func exists(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return err == nil
}
