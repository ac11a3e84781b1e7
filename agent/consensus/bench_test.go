package consensus

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

// idle is a state machine that does nothing.
type idle struct{ counter }

func (*idle) ApplyBatch(logs []*raft.Log) []any { return make([]any, len(logs)) }

// walOnly opens a plain raft-wal log, without this package's wrappers. boltOnly opens the
// raft-boltdb log that earlier releases used.
func walOnly(b *testing.B, dir string) raft.LogStore {
	log, err := wal.Open(dir, wal.WithSegmentSize(4*mebi), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = log.Close() })
	return log
}

func boltOnly(b *testing.B, dir string) raft.LogStore {
	return openBare(b, filepath.Join(dir, "log.db"))
}

func openBare(b *testing.B, path string) *raftboltdb.BoltStore {
	db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = db.Close() })
	return db
}

// bare returns the benchmark's baseline: the Raft library with the same configuration, on the log
// from openLog, without any code of this package.
func bare(openLog func(*testing.B, string) raft.LogStore) func(*testing.B, string) func() error {
	return func(b *testing.B, dir string) func() error { return bareOn(b, dir, openLog) }
}

func bareOn(b *testing.B, dir string, openLog func(*testing.B, string) raft.LogStore) func() error {
	config := alone(dir, nil).raftConfigForBench()
	_, transport := raft.NewInmemTransport("a")
	memory := raft.NewInmemStore()
	var logs raft.LogStore = memory
	var stable raft.StableStore = memory
	var snapshots raft.SnapshotStore = raft.NewInmemSnapshotStore()
	if dir != "" {
		cache, err := raft.NewLogCache(512, openLog(b, dir))
		if err != nil {
			b.Fatal(err)
		}
		logs, stable = cache, openBare(b, filepath.Join(dir, "votes.db"))
		if snapshots, err = raft.NewFileSnapshotStoreWithLogger(dir, storage.RetainedSnapshots, config.Logger); err != nil {
			b.Fatal(err)
		}
	}
	servers := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}
	if err := raft.BootstrapCluster(config, logs, stable, snapshots, transport, servers); err != nil {
		b.Fatal(err)
	}
	r, err := raft.NewRaft(config, &idle{}, logs, stable, snapshots, transport)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = r.Shutdown().Error() })
	<-r.LeaderCh()
	data := make([]byte, 256)
	return func() error { return r.Apply(data, time.Minute).Error() }
}

func (cfg Config) raftConfigForBench() *raft.Config {
	cfg.FSM = &idle{}
	cfg.Multiplier = 1
	cfg, err := cfg.withDefaults()
	if err != nil {
		panic(err)
	}
	return cfg.raftConfig()
}

// ours returns a function that applies one command through a Node.
func ours(b *testing.B, dir string) func() error {
	cfg := alone(dir, nil)
	cfg.FSM = &idle{}
	n := open(b, cfg)
	bootstrap(b, n)
	data := make([]byte, 256)
	return func() error {
		_, err := n.Apply(b.Context(), data, ApplyOptions{})
		return err
	}
}

// BenchmarkApply compares Node.Apply with the plain Raft library, on raft-wal and on raft-boltdb.
func BenchmarkApply(b *testing.B) {
	for _, place := range []string{"memory", "disk"} {
		for _, callers := range []int{1, 16, 64} {
			for _, subject := range []struct {
				name string
				make func(b *testing.B, dir string) func() error
			}{{"ours", ours}, {"ceiling", bare(walOnly)}, {"raft-boltdb", bare(boltOnly)}} {
				if place == "memory" && subject.name == "raft-boltdb" {
					continue
				}
				b.Run(fmt.Sprintf("%s/%d-at-once/%s", place, callers, subject.name), func(b *testing.B) {
					dir := ""
					if place == "disk" {
						dir = b.TempDir()
					}
					run(b, callers, subject.make(b, dir))
				})
			}
		}
	}
}

// run calls apply b.N times in total, from the given number of goroutines.
func run(b *testing.B, callers int, apply func() error) {
	b.Helper()
	work := make(chan struct{}, callers)
	done := make(chan error, callers)
	b.ReportAllocs()
	b.ResetTimer()
	for range callers {
		go func() {
			var last error
			for range work {
				if err := apply(); err != nil {
					last = err
				}
			}
			done <- last
		}()
	}
	for range b.N {
		work <- struct{}{}
	}
	close(work)
	for range callers {
		if err := <-done; err != nil {
			b.Error(err)
		}
	}
}
