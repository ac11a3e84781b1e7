package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// These files are in the Raft directory, so that an operator who resets a server by removing that
// directory also removes them.
const (
	// outagesFile lists the periods in which the cluster had no leader. The file's modification
	// time records when the server last had a leader, because updating that time needs neither a
	// sync nor free disk space.
	outagesFile = "outages.json"
	// replacedFile holds the [ReplacedError] with which the server has stopped, because a recovery
	// has replaced its cluster.
	replacedFile = "replaced.json"
	// addressFile holds the server address with which the data was last used.
	addressFile = "address.json"
	// movesFile lists the addresses at which a server has used this data directory before; see
	// [moves].
	movesFile = "moves.json"
	// forksFile holds, for each address at which this data directory was used before, the last log
	// index that it had when it was started at the next address.
	forksFile = "forks.json"
	// upgradedFile records whether a recovery may continue with short indexes; see
	// [Dir.SetUpgraded].
	upgradedFile = "upgraded.json"
	// copyFile holds the [CopyError] with which the server has stopped, because its data is a copy.
	// Release 0.9 recorded that by renaming peers.json to refusedFile instead.
	copyFile    = "copy.json"
	refusedFile = "peers.json.refused"
)

// Dir is a server's Raft directory. The empty Dir stores nothing.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

func (d Dir) write(name string, value any) error {
	if d == "" {
		return nil
	}
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return atomicfile.Replace(d.path(name), ".*.tmp", text, 0o600)
}

func (d Dir) read(name string, value any) error {
	if d == "" {
		return fs.ErrNotExist
	}
	text, err := os.ReadFile(d.path(name))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}

// LastLeader returns the latest time at which the server may have had a leader, or zero if it has
// never recorded having one.
func (d Dir) LastLeader() time.Time {
	info, err := os.Stat(d.path(outagesFile))
	if d == "" || err != nil {
		return time.Time{}
	}
	return info.ModTime().Add(leaderRecordSlack)
}

// recordLeader records that the server has a leader at the time now, by setting the modification
// time of outagesFile.
func (d Dir) recordLeader(now time.Time) error {
	if d == "" {
		return nil
	}
	return os.Chtimes(d.path(outagesFile), now, now)
}

// storeOutages replaces the stored periods without a leader with list. It also records the
// parameter led as the time at which the server last had a leader.
func (d Dir) storeOutages(list Outages, led time.Time) error {
	if err := d.write(outagesFile, list); err != nil {
		return err
	}
	return d.recordLeader(led)
}

// Forget removes the files that describe the server's cluster. A server calls it before it begins a
// recovery, which replaces that cluster.
func (d Dir) Forget() error {
	for _, name := range []string{outagesFile, replacedFile, copyFile, refusedFile, movesFile, forksFile, addressFile} {
		if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// ReplacedError means that a server must not run with its Raft data, because a recovery has
// replaced its cluster.
type ReplacedError struct {
	// Cluster is the ID of the server's own cluster.
	Cluster string
	// Successor is the name of a server of the cluster that has replaced this server's cluster.
	// Recovered is when the recovery that created that cluster began.
	Successor string
	Recovered time.Time
	// Led is when this server last had a leader. If Led is after Recovered, the server's cluster
	// may have acknowledged writes that the recovered cluster lacks.
	Led time.Time
	// Dir is the server's Raft directory.
	Dir Dir `json:"-"`
}

// Error says how to join the recovered cluster, and how to undo the recovery.
func (e *ReplacedError) Error() string {
	diverged := ""
	if e.Led.After(e.Recovered) {
		diverged = fmt.Sprintf("Its cluster had a leader again until %s, and may have acknowledged writes that exist only in this data. ", e.Led.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("this server's cluster was replaced by a recovery at %s, while it had no leader, and continues on server %s. This server has kept its data. %s"+
		"To join the recovered cluster, move %s away, keep it, and start the server again. "+
		`To undo the recovery, stop the recovered servers, and run "muster operator raft recover" on the data that you want. See docs/operations/recovery.md#former-servers-after-a-recovery`,
		e.Recovered.UTC().Format(time.RFC3339), e.Successor, diverged, e.Dir)
}

// Replaced reports whether the directory records that the server has stopped with a
// [ReplacedError].
func (d Dir) Replaced() bool {
	_, err := os.Lstat(d.path(replacedFile))
	return d != "" && err == nil
}

// CheckReplaced returns the recorded [ReplacedError] if the server has stopped with that error
// earlier. It first queries the other servers of the server's own cluster, whose addresses peers has
// by node ID. If a peer shows that the cluster had a leader at the time of the recovery, the server
// should not have stopped. CheckReplaced then removes the record and returns nil.
//
// The peers are contacted by RPC only, before gossip starts. Otherwise client agents would discover
// the server each time that a supervisor restarted it.
func (d Dir) CheckReplaced(ctx context.Context, peers map[string]string, outside Outside) error {
	replaced := &ReplacedError{Dir: d}
	if err := d.read(replacedFile, replaced); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("cannot read %s, which records that a recovery has replaced this server: %w; see docs/operations/recovery.md#former-servers-after-a-recovery", d.path(replacedFile), err)
	}
	status := func(ctx context.Context, id string) (Status, error) {
		return outside.RecoveryStatus(ctx, id, peers[id])
	}
	for _, s := range Poll(ctx, statusTimeout, slices.Collect(maps.Keys(peers)), status) {
		if s.Cluster == replaced.Cluster && !s.Account.Outages.contains(replaced.Recovered) {
			return os.Remove(d.path(replacedFile))
		}
	}
	return replaced
}
