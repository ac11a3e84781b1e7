package mvcc

import (
	"context"
	"reflect"
	"time"
)

// Watch collects what an answer was read from, so that a reader can sleep until
// any of it changes. The zero value is empty and ready; a nil *Watch collects
// nothing, which makes reads that do not wait free of its cost. Who stops waiting
// calls [Watch.Reset].
type Watch struct {
	chans   []<-chan struct{}
	missing []missingWatch
}

// missingWatch is something under watch that is not there.
type missingWatch struct {
	in     *waiterSet
	key    string
	filled chan struct{}
}

// addMissing puts under watch what is not there, as seen from a tree of some age.
func (w *Watch) addMissing(a *missingWatches, in *waiterSet, key string, version uint64) {
	filled := a.listen(in, key, version)
	w.Add(filled)
	w.missing = append(w.missing, missingWatch{in, key, filled})
}

// Add puts ch under watch. It does nothing on a nil Watch or a nil channel.
func (w *Watch) Add(ch <-chan struct{}) {
	if w != nil && ch != nil {
		w.chans = append(w.chans, ch)
	}
}

// Len is the number of channels under watch.
func (w *Watch) Len() int {
	if w == nil {
		return 0
	}
	return len(w.chans)
}

// Reset empties w and keeps its memory.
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

// maxSelected is how many channels Wait looks at without reflection, which costs memory:
// enough for a reader of one key or one service.
const maxSelected = 4

// Wait sleeps until something under watch changes and reports true, or until
// ctx or timer ends it and reports false. A nil or empty Watch sleeps until ctx
// or timer ends it.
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
