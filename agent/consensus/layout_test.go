package consensus

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

// The released layout of a Raft directory, spelled out so that a change breaks a test.
const (
	votesFile          = "raft.db"
	newVotesFile       = "raft.db.new"
	logFolderName      = "wal"
	snapshotFolder     = "snapshots"
	snapshotUnfinished = ".tmp"
	logBucket          = "logs"
	confBucket         = "conf"
)

var keyLog, keyCurrentTerm = []byte("Log"), []byte("CurrentTerm")

const mebi = 1 << 20

// openStorage opens the storage of a stopped server.
func openStorage(t testing.TB, dir string) *storage.Store {
	t.Helper()
	s, err := storage.Open(storage.Options{
		Dir: dir, Logger: hclog.NewNullLogger(), Machine: new(counter), DataDir: bystanders{}, Initialize: func() error { return nil }, DiskSpace: storage.DiskSpace,
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
}

// openVotes opens or creates raft.db with the library alone.
func openVotes(dir string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, votesFile), BoltOptions: boltOptions(), MsgpackUseNewTimeFormat: true})
}

// makeVotes creates a raft.db that holds values.
func makeVotes(dir string, values map[string][]byte) error {
	votes, err := openVotes(dir)
	if err != nil {
		return err
	}
	for key, value := range values {
		err = errors.Join(err, votes.Set([]byte(key), value))
	}
	return errors.Join(err, votes.Close())
}

// lastSegment returns the path of the newest log segment.
func lastSegment(t testing.TB, dir string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, logFolderName, "*.wal"))
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	return paths[len(paths)-1]
}

// written returns the length of a log segment without its trailing zeros, rounded up to the
// alignment of its frames.
func written(data []byte) int { return (len(bytes.TrimRight(data, "\x00")) + 7) &^ 7 }
