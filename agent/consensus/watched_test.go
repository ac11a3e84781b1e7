package consensus

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A write to the stable store is retried, and returns only after it has succeeded.
func TestStableStoreInsists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, memory := new(disk), raft.NewInmemStore()
		var lines lines
		s := newWatchedStable(&diskStable{memory, d}, newDiskWatch("raft.db"), hclog.New(&hclog.LoggerOptions{Output: &lines}))
		d.fail(nil, errors.New("broken"))
		done := begin(func() error { return s.Set([]byte("vote"), []byte("a")) })
		time.Sleep(time.Minute) // in virtual time
		synctest.Wait()
		select {
		case o := <-done:
			t.Fatalf("Set returned %v", o.err)
		default:
		}
		if d.tries < 50 || d.tries > 130 {
			t.Errorf("it was tried %d times in a minute", d.tries)
		}
		if n := lines.count("disk failure"); n < 1 || n > 7 {
			t.Errorf("it was said %d times in a minute", n)
		}
		d.fail(nil, nil)
		if o := <-done; o.err != nil {
			t.Errorf("Set: %v", o.err)
		}
		if value, err := memory.Get([]byte("vote")); string(value) != "a" || err != nil {
			t.Errorf("stored is %q, %v", value, err)
		}
	})
}

// lines counts lines of a log.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(data []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(data)
}

func (l *lines) count(words string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), words)
}

// If the node stops while a write is being retried, the write does not return. Its goroutine exits
// and runs its deferred calls.
func TestStableStoreGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(disk)
		s := newWatchedStable(&diskStable{raft.NewInmemStore(), d}, newDiskWatch("raft.db"), hclog.NewNullLogger())
		d.fail(nil, errors.New("broken"))
		deferred := make(chan struct{})
		go func() {
			defer close(deferred)
			err := s.SetUint64([]byte("term"), 7)
			t.Errorf("SetUint64 returned %v", err)
		}()
		synctest.Wait()
		close(s.ending)
		<-deferred
		<-s.gaveUp
	})
}

// Errors of the stable store are returned unchanged, because Raft recognizes a missing key by the
// error's text.
func TestStableStoreHandsErrorsOn(t *testing.T) {
	s := newWatchedStable(raft.NewInmemStore(), newDiskWatch("raft.db"), hclog.NewNullLogger())
	_, bytesErr := s.Get([]byte("x"))
	_, numberErr := s.GetUint64([]byte("y"))
	for _, err := range []error{bytesErr, numberErr} {
		if err != nil && err.Error() != "not found" {
			t.Errorf("got %v", err)
		}
	}
}

// The first write of the term is skipped if the value is unchanged. Later writes are never skipped.
func TestTermIsNotStoredAgainOnOpening(t *testing.T) {
	d, memory := new(disk), raft.NewInmemStore()
	if err := memory.SetUint64(keyCurrentTerm, 7); err != nil {
		t.Fatal(err)
	}
	s := newWatchedStable(&diskStable{memory, d}, newDiskWatch("raft.db"), hclog.NewNullLogger())
	for i, want := range []int{0, 1, 2} {
		if err := s.SetUint64(keyCurrentTerm, 7); err != nil || d.tries != want {
			t.Errorf("call %d: %v, stored %d times, want %d", i+1, err, d.tries, want)
		}
	}
}

// diskWatch reports the oldest call in progress as hung, in whatever order calls begin and end.
func TestOldestCallHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newDiskWatch("raft.db")
		defer w.close()
		state := func() string {
			synctest.Wait()
			news := ""
			select {
			case <-w.changed:
				news = "!"
			default:
			}
			if hanging := w.hanging(); hanging != nil {
				return hanging.Call + news
			}
			return news
		}
		is := func(when, want string) {
			t.Helper()
			if got := state(); got != want {
				t.Errorf("%s: %q, want %q", when, got, want)
			}
		}
		first := w.begin(storeCall{verb: "one"})
		time.Sleep(HangLimit / 2) // in virtual time
		second := w.begin(storeCall{verb: "two"})
		is("half the limit", "")
		time.Sleep(HangLimit / 2)
		is("the first at the limit", "one!")
		time.Sleep(HangLimit / 4)
		w.end(first)
		is("the first is done", "!")
		time.Sleep(HangLimit / 4)
		is("the second at the limit", "two!")
		third := w.begin(storeCall{verb: "three"})
		time.Sleep(HangLimit)
		is("the third too", "two")
		w.end(second)
		is("the second is done", "three")
		w.end(third)
		is("the third is done", "!")
		time.Sleep(HangLimit * 3)
		is("later", "")
	})
}

// BenchmarkWatch measures the overhead that diskWatch adds to a store call.
func BenchmarkWatch(b *testing.B) {
	w := newDiskWatch("raft.db")
	defer w.close()
	b.ReportAllocs()
	for b.Loop() {
		w.end(w.begin(storeCall{verb: "storing", first: 1, last: 2}))
	}
}
