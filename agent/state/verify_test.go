package state

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/kv"
)

// sink records whether a snapshot was completed.
type sink struct {
	bytes.Buffer
	closed bool
}

func (s *sink) ID() string    { return "sink" }
func (s *sink) Cancel() error { return nil }
func (s *sink) Close() error  { s.closed = true; return nil }

func TestCorruptRowEntersNoSnapshot(t *testing.T) {
	l := newLogged(t, today)
	l.do(&kv.Set{Key: "key", Value: []byte("value")})
	right := l.View().Hash()
	if l.Verify(); l.Mismatch() != nil {
		t.Fatalf("an intact state: %v", l.Mismatch())
	}
	entry, _ := l.View().KV.Get(&kv.Get{Key: "key"}, nil)
	entry.Value = []byte("valud")

	var file bytes.Buffer
	if _, err := WriteSnapshotFile(&file, l.View(), SnapshotFileMeta{}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("writing a snapshot file returns %v", err)
	}
	if _, _, err := VerifySnapshotFile(&file, nil); err == nil {
		t.Error("the partial file passes as a backup")
	}
	snapshot, _ := l.Snapshot()
	var stored sink
	if err := snapshot.Persist(&stored); !errors.Is(err, ErrCorrupt) || stored.closed {
		t.Errorf("storing a Raft snapshot returns %v; completed: %t", err, stored.closed)
	}
	if found := l.Mismatch(); found == nil || !found.Corrupt {
		t.Fatalf("the mismatch is %v", found)
	}

	unreadable := errors.New("unreadable")
	if err := l.Rebuild(func(raft.FSM, uint64) error { return unreadable }); err != unreadable || l.Mismatch() == nil {
		t.Errorf("a failed rebuild returns %v, and leaves the mismatch %v", err, l.Mismatch())
	}
	err := l.Rebuild(func(fsm raft.FSM, through uint64) error {
		for _, entry := range l.log[:through] {
			fsm.Apply(entry)
		}
		return nil
	})
	if got := l.View().Recount(); err != nil || l.Mismatch() != nil || got != right {
		t.Errorf("a rebuild returns %v, with the mismatch %v and the hash %v; want %v", err, l.Mismatch(), got, right)
	}
}
