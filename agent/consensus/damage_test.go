package consensus

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/muster-sd/muster/internal/testenv"
)

// stored creates a Raft directory with 60 applied numbers, two snapshots and a compacted log. It
// returns the directory and the names of its snapshots, the newest first.
func stored(t testing.TB) (dir string, snapshots []string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "raft")
	cfg := alone(dir, new(counter))
	cfg.TrailingLogs = 5
	n := open(t, cfg)
	bootstrap(t, n)
	for range 2 {
		apply(t, n, 20)
		if err := n.TakeSnapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	apply(t, n, 20)
	stop(t, n)
	names, err := os.ReadDir(filepath.Join(dir, snapshotFolder))
	if err != nil || len(names) != 2 {
		t.Fatal(names, err)
	}
	return dir, []string{names[1].Name(), names[0].Name()}
}

// copied returns a temporary copy of a directory.
func copied(t testing.TB, dir string) string {
	t.Helper()
	result := filepath.Join(t.TempDir(), "raft")
	if err := os.CopyFS(result, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return result
}

// reopen starts a node on a Raft directory, and returns how many numbers its state machine then
// has.
func reopen(t testing.TB, dir string) (uint64, error) {
	t.Helper()
	machine := new(counter)
	n, err := Open(alone(dir, machine))
	if err != nil {
		return 0, err
	}
	defer stop(t, n)
	await(t, n)
	_, count := machine.state()
	return count, nil
}

// edit changes a file.
func edit(t testing.TB, path string, change func(data []byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, change(data), 0o600); err != nil {
		t.Fatal(err)
	}
}

func flip(data []byte) []byte { data[len(data)/2] ^= 0xFF; return data }

func remove(t testing.TB, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

func TestDamageIsRefused(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	whole, snapshots := stored(t)
	for _, c := range []struct {
		name   string
		damage func(t *testing.T, db, newest, older string) // takes the paths of raft.db and of the two snapshots
		file   string                                       // the file that the error must name, relative to the Raft directory
		says   string
	}{
		{"votes are no votes", func(t *testing.T, db, _, _ string) {
			edit(t, db, func(data []byte) []byte { return []byte(strings.Repeat("not a log\n", 5000)) })
		}, "raft.db", "invalid database"},
		{"votes are empty", func(t *testing.T, db, _, _ string) {
			edit(t, db, func([]byte) []byte { return nil })
		}, "raft.db", "empty"},
		{"votes are cut short", func(t *testing.T, db, _, _ string) {
			edit(t, db, func(data []byte) []byte { return data[:len(data)/4] })
		}, "raft.db", "page"},
		{"votes are cut to their head", func(t *testing.T, db, _, _ string) {
			edit(t, db, func(data []byte) []byte { return data[:100] })
		}, "raft.db", ""},
		{"votes are gone", func(t *testing.T, db, _, _ string) { remove(t, db) }, "raft.db", "missing"},
		{"votes were made anew", func(t *testing.T, db, _, _ string) {
			remove(t, db)
			if err := makeVotes(filepath.Dir(db), nil); err != nil {
				t.Fatal(err)
			}
		}, "raft.db", "older than the log"},
		{"votes are of another server", func(t *testing.T, db, _, _ string) {
			remove(t, db)
			if err := makeVotes(filepath.Dir(db), map[string][]byte{string(keyLog): []byte(logFolderName)}); err != nil {
				t.Fatal(err)
			}
		}, "raft.db", "term 0"},
		{"votes are another database", func(t *testing.T, db, _, _ string) {
			remove(t, db)
			other, err := bbolt.Open(db, 0o600, nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := other.Close(); err != nil {
				t.Fatal(err)
			}
		}, "raft.db", "not a Raft database"},
		{"log is gone", func(t *testing.T, db, _, _ string) {
			remove(t, filepath.Join(filepath.Dir(db), logFolderName))
		}, "wal", "no such file"},
		{"log is damaged", func(t *testing.T, db, _, _ string) {
			edit(t, lastSegment(t, filepath.Dir(db)), func(data []byte) []byte { data[written(data)/2] ^= 1; return data })
		}, ".wal", "cannot be read: checksum mismatch"},
		{"log lost its end", func(t *testing.T, db, _, _ string) {
			edit(t, lastSegment(t, filepath.Dir(db)), func(data []byte) []byte { clear(data[written(data)-20:]); return data })
		}, ".wal", "entry 63 cannot be read"},
		{"snapshots are gone", func(t *testing.T, _, newest, older string) {
			remove(t, newest)
			remove(t, older)
		}, "wal", "no snapshot"},
		{"newest snapshot is gone", func(t *testing.T, _, newest, _ string) { remove(t, newest) }, "wal", "newest snapshot"},
		{"newest snapshot is damaged", func(t *testing.T, _, newest, _ string) {
			edit(t, filepath.Join(newest, "state.bin"), flip)
		}, "snapshots", "CRC"},
		{"newest snapshot is cut short", func(t *testing.T, _, newest, _ string) {
			edit(t, filepath.Join(newest, "state.bin"), func(data []byte) []byte { return data[:len(data)-1] })
		}, "snapshots", "CRC"},
		{"newest snapshot has no state", func(t *testing.T, _, newest, _ string) {
			remove(t, filepath.Join(newest, "state.bin"))
		}, "snapshots", "no such file"},
		{"newest snapshot has no description", func(t *testing.T, _, newest, _ string) {
			remove(t, filepath.Join(newest, "meta.json"))
		}, "meta.json", "no such file"},
		{"description is not one", func(t *testing.T, _, newest, _ string) {
			edit(t, filepath.Join(newest, "meta.json"), func(data []byte) []byte { return data[1:] })
		}, "meta.json", "invalid"},
		{"description is of another", func(t *testing.T, _, newest, older string) {
			data, err := os.ReadFile(filepath.Join(older, "meta.json"))
			if err != nil {
				t.Fatal(err)
			}
			edit(t, filepath.Join(newest, "meta.json"), func([]byte) []byte { return data })
		}, "meta.json", "describes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := copied(t, whole)
			folder := filepath.Join(dir, snapshotFolder)
			c.damage(t, filepath.Join(dir, votesFile), filepath.Join(folder, snapshots[0]), filepath.Join(folder, snapshots[1]))
			for range 2 { // a second start must be refused too
				_, err := reopen(t, dir)
				if !errors.Is(err, ErrDamaged) {
					t.Fatalf("error %v, want damage", err)
				}
				for _, part := range []string{dir, c.file, c.says, "if the other servers have a leader", "if there are none, restore a snapshot"} {
					if !strings.Contains(err.Error(), part) {
						t.Errorf("error %q does not say %q", err, part)
					}
				}
			}
		})
	}
}

func TestStateMachineRefusesSnapshot(t *testing.T) {
	dir, snapshots := stored(t)
	_, err := Open(alone(dir, &counter{failing: errors.New("written by a later version")}))
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "later version") || !strings.Contains(err.Error(), snapshots[0]) {
		t.Errorf("error %v", err)
	}
}

func TestHarmlessLeftovers(t *testing.T) {
	whole, snapshots := stored(t)
	for _, c := range []struct {
		name  string
		leave func(t *testing.T, dir, older string)
	}{
		{"older snapshot is half removed", func(t *testing.T, dir, older string) { remove(t, filepath.Join(older, "meta.json")) }},
		{"older snapshot is damaged", func(t *testing.T, dir, older string) { edit(t, filepath.Join(older, "state.bin"), flip) }},
		{"older snapshot is gone", func(t *testing.T, dir, older string) { remove(t, older) }},
		{"snapshot was not finished", func(t *testing.T, dir, older string) {
			if err := os.Rename(older, older+snapshotUnfinished); err != nil {
				t.Fatal(err)
			}
		}},
		{"log was half made", func(t *testing.T, dir, older string) {
			if err := os.WriteFile(filepath.Join(dir, newVotesFile), []byte("?"), 0o600); err != nil {
				t.Fatal(err)
			}
		}},
		{"a file lies among the snapshots", func(t *testing.T, dir, older string) {
			if err := os.WriteFile(filepath.Join(dir, snapshotFolder, "notes"), []byte("?"), 0o600); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := copied(t, whole)
			c.leave(t, dir, filepath.Join(dir, snapshotFolder, snapshots[1]))
			if count, err := reopen(t, dir); err != nil || count != 60 {
				t.Errorf("%d numbers, %v", count, err)
			}
			unfinished, _ := filepath.Glob(filepath.Join(dir, snapshotFolder, "*"+snapshotUnfinished))
			if len(unfinished) > 0 {
				t.Errorf("left: %v", unfinished)
			}
		})
	}
}

func TestForeignSnapshotFolder(t *testing.T) {
	dir, _ := stored(t)
	if err := os.Mkdir(filepath.Join(dir, snapshotFolder, "old"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := reopen(t, dir); err == nil || !strings.Contains(err.Error(), filepath.Join(snapshotFolder, "old")) {
		t.Errorf("error %v", err)
	}
}

// A bootstrap can be repeated after a crash between its two writes, which store the term and the
// first log entry.
func TestHalfBootstrap(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	s, err := openStores(alone(dir, new(counter)), newLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.votes.SetUint64(keyCurrentTerm, 1), s.close()); err != nil {
		t.Fatal(err)
	}
	n := open(t, alone(dir, new(counter)))
	bootstrap(t, n)
}

func TestLocked(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir, _ := stored(t)
	n := open(t, alone(dir, new(counter)))
	await(t, n)
	_, err := Open(alone(dir, new(counter)))
	if !errors.Is(err, ErrLocked) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), filepath.Join(dir, votesFile)) {
		t.Errorf("a second Open: %v", err)
	}
	apply(t, n, 1) // the first node must keep working
}

func TestUnwritable(t *testing.T) {
	if os.Getuid() == 0 {
		t.Skip("root may write everything")
	}
	dir, _ := stored(t)
	for _, path := range []string{filepath.Join(dir, votesFile), filepath.Join(dir, snapshotFolder)} {
		if err := os.Chmod(path, 0o400); err != nil {
			t.Fatal(err)
		}
		if _, err := reopen(t, dir); err == nil || !strings.Contains(err.Error(), path) || errors.Is(err, ErrDamaged) {
			t.Errorf("%s cannot be written: %v", path, err)
		}
		if err := os.Chmod(path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

// If any one page of a file is lost, Open either finds all the data or returns an error. It never
// crashes, and never starts with less data.
func TestEveryLostPage(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir, _ := stored(t)
	for _, path := range []string{filepath.Join(dir, votesFile), lastSegment(t, dir)} {
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		page := os.Getpagesize()
		for number := range (written(whole) + page - 1) / page {
			for _, loss := range []string{"zeros", "noise"} {
				data := append([]byte(nil), whole...)
				spoil(data[number*page:(number+1)*page], loss, uint64(number))
				if err := os.WriteFile(path, data, 0o600); err != nil {
					t.Fatal(err)
				}
				if count, err := reopen(t, copied(t, dir)); err == nil && count != 60 || err != nil && !errors.Is(err, ErrDamaged) {
					t.Errorf("page %d of %s is %s: %d numbers, %v", number, path, loss, count, err)
				}
			}
		}
		if err := os.WriteFile(path, whole, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// spoil fills a page with zeros or noise.
func spoil(page []byte, with string, seed uint64) {
	noise := rand.New(rand.NewPCG(1, seed))
	for i := range page {
		page[i] = 0
		if with == "noise" {
			page[i] = byte(noise.Uint32())
		}
	}
}

// Open detects a command that the state machine cannot apply, such as one from a later release,
// before the node serves anything.
func TestOpenRefusesCommandsOfALaterProgram(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	n := open(t, alone(dir, new(counter)))
	bootstrap(t, n)
	apply(t, n, 3)
	stop(t, n)

	cfg := alone(dir, new(counter))
	seen := 0
	cfg.FSM.(*counter).check = func() error {
		if seen++; seen == 2 {
			return errors.New("kind 99 needs a newer Muster")
		}
		return nil
	}
	_, err := Open(cfg)
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "kind 99 needs a newer Muster") || !strings.Contains(err.Error(), logFolderName) {
		t.Fatalf("Open: %v", err)
	}
}
