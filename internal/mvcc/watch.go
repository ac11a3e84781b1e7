package mvcc

import (
	"context"
	"reflect"
	"time"
)

// Watch collects the rows that a query has read, so that a blocking query can wait until any of
// them changes. The caller must call [Watch.Reset] when it stops waiting.
//
// The zero value is ready to use. A nil *Watch collects nothing, so reads that do not block pay
// nothing for it.
type Watch struct {
	chans   []<-chan struct{}
	missing []missingWatch
}

// missingWatch records that a Watch waits for a missing key or prefix, so that [Watch.Reset] can
// unregister it.
type missingWatch struct {
	in     *waiterSet
	key    string
	filled chan struct{}
}

// addMissing makes w fire when a key or prefix is created that is missing in the given version of
// the tree.
func (w *Watch) addMissing(a *missingWatches, in *waiterSet, key string, version uint64) {
	filled := a.listen(in, key, version)
	w.Add(filled)
	w.missing = append(w.missing, missingWatch{in, key, filled})
}

// Add makes w fire when ch is closed. It does nothing if w or ch is nil.
func (w *Watch) Add(ch <-chan struct{}) {
	if w != nil && ch != nil {
		w.chans = append(w.chans, ch)
	}
}

// Len returns the number of channels that w watches.
func (w *Watch) Len() int {
	if w == nil {
		return 0
	}
	return len(w.chans)
}

// Reset stops watching everything, and keeps w's allocated memory for reuse.
func (w *Watch) Reset() {
	if w == nil {
		return
	}
	w.chans = w.chans[:0]
	for _, g := range w.missing {
		g.in.remove(g.key, g.filled)
	}
	w.missing = w.missing[:0]
}

// maxSelected is the number of channels that Wait handles with a plain select statement. More
// channels need reflect.Select, which allocates. The number suffices for a query about one key or
// one service.
const maxSelected = 4

// Wait blocks until a watched row changes, and then returns true. It returns false if ctx is done
// or timer fires first. A nil or empty Watch waits only for ctx and timer.
func (w *Watch) Wait(ctx context.Context, timer <-chan time.Time) bool {
	if w.Len() <= maxSelected {
		var c [maxSelected]<-chan struct{} // a nil channel is never ready
		if w != nil {
			copy(c[:], w.chans)
		}
		select {
		case <-c[0]:
		case <-c[1]:
		case <-c[2]:
		case <-c[3]:
		case <-ctx.Done():
			return false
		case <-timer:
			return false
		}
		return true
	}
	cases := make([]reflect.SelectCase, 0, len(w.chans)+2)
	cases = append(cases,
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ctx.Done())},
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(timer)})
	for _, ch := range w.chans {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ch)})
	}
	chosen, _, _ := reflect.Select(cases)
	return chosen >= 2
}
