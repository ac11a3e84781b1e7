package state

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/testenv"
)

// goldenView is the state that the golden snapshot holds: one row in each table
// with every field set, and the cluster's ID.
func goldenView(tb testing.TB) *View {
	tx := newView().begin(newRowEncoder(), 42, 1_700_000_000_123)
	for _, spec := range schema.rows.all {
		row := spec.new()
		fill(tb, row)
		if f, ok := row.(*Fact); ok {
			f.Name, f.Value = factCluster, bytes.Repeat([]byte{7}, 16)
		}
		tx.load(nil, row)
	}
	return tx.commit()
}

func TestDamagedSnapshotIsNeverRead(t *testing.T) {
	testenv.Long(t)
	testenv.SingleThreaded(t)
	var b bytes.Buffer
	if err := WriteSnapshot(&b, goldenView(t)); err != nil {
		t.Fatal(err)
	}
	whole := b.Bytes()
	for i := range whole {
		bent := append([]byte{}, whole...)
		bent[i] ^= 0x10
		if _, err := ReadSnapshot(bytes.NewReader(bent)); err == nil {
			t.Errorf("a snapshot with a bit changed in byte %d was read", i)
		}
		if _, err := ReadSnapshot(bytes.NewReader(whole[:i])); err == nil || !strings.Contains(err.Error(), "snapshot") {
			t.Errorf("a snapshot cut off after %d bytes: %v", i, err)
		}
	}
	if _, err := ReadSnapshot(bytes.NewReader(append(whole, 0))); err == nil {
		t.Error("a snapshot with a byte behind its end was read")
	}
}

func TestSnapshotOfManyBlocks(t *testing.T) {
	testenv.SingleThreaded(t)
	m := NewMachine()
	for i, l := range randomLog(t, 1, 200) {
		l.Index = uint64(i + 1)
		m.Apply(l)
	}
	for i := range 2000 {
		m.Apply(entry(t, uint64(1000+i), registration(i, 80)))
	}
	var b bytes.Buffer
	if err := WriteSnapshot(&b, m.View()); err != nil {
		t.Fatal(err)
	}
	if b.Len() < 4*blockSize {
		t.Fatalf("%d bytes are too few to try several blocks", b.Len())
	}
	v, err := ReadSnapshot(&b)
	if err != nil {
		t.Fatal(err)
	}
	mustEqual(t, "many blocks", v, m.View())
}

// Unicode 16 made U+A7CB the capital of U+0264. Earlier releases stored such names as two rows.
func TestNamesThatNewerUnicodePairsStayApart(t *testing.T) {
	m := NewMachine()
	for i, name := range []string{"\ua7cb", "\u0264"} {
		c := registration(i, 80)
		c.Node.Name, c.Checks[0].Node = name, name
		m.Apply(entry(t, uint64(1+i), c))
	}
	nodes := 0
	m.View().Rows(func(row any) bool {
		if _, ok := row.(*catalog.Node); ok {
			nodes++
		}
		return true
	})
	if nodes != 2 {
		t.Errorf("the catalog has %d nodes, want 2", nodes)
	}
}

// brokenSink is a snapshot sink that fails like a full disk after room bytes.
type brokenSink struct {
	raft.SnapshotSink
	room      int
	cancelled bool
	closed    bool
}

var errFull = errors.New("no space left on device")

func (s *brokenSink) Write(b []byte) (int, error) {
	if s.room -= len(b); s.room < 0 {
		return 0, errFull
	}
	return len(b), nil
}
func (s *brokenSink) Cancel() error { s.cancelled = true; return nil }
func (s *brokenSink) Close() error  { s.closed = true; return nil }

func TestPersistCancelsWhatItCannotFinish(t *testing.T) {
	m := NewMachine()
	for i := range 2000 {
		m.Apply(entry(t, uint64(1+i), registration(i, 80)))
	}
	for _, room := range []int{0, 10, blockSize, 3 * blockSize} {
		snap, err := m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		sink := &brokenSink{room: room}
		if err := snap.Persist(sink); !errors.Is(err, errFull) || !sink.cancelled || sink.closed {
			t.Errorf("room for %d bytes: %v, cancelled %v, closed %v", room, err, sink.cancelled, sink.closed)
		}
	}
}

func FuzzReadSnapshot(f *testing.F) {
	var b bytes.Buffer
	if err := WriteSnapshot(&b, goldenView(f)); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	b.Reset()
	if err := WriteSnapshot(&b, newView()); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, in []byte) {
		v, err := ReadSnapshot(bytes.NewReader(in))
		if err == nil && v.Recount() != v.Hash() {
			t.Error("a snapshot was read whose hash does not hold")
		}
	})
}
