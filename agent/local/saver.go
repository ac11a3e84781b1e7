package local

import (
	"cmp"
	"hash/maphash"
	"sync"
	"time"
)

// saver writes the files that only help the agent's next start: check results and tag records.
// Discovery must not depend on these files, so they are written in the background. While the disk
// hangs, the saver keeps the latest write of each file, and performs it when the disk responds.
//
// Files are spread over lanes by their paths. Each lane writes one file at a time, which keeps the
// writes of a file in order, and limits the number of threads that can wait for the disk.
type saver struct {
	seed  maphash.Seed
	lanes [saveLanes]lane
}

// lane performs the writes of some of the files.
type lane struct {
	mu sync.Mutex
	// writing is the batch that the lane's goroutine is writing. That goroutine exists only while
	// writing is not nil. next collects the writes that arrive meanwhile, and is nil without any.
	writing, next *saveBatch
}

type saveBatch struct {
	writes  map[string]func() // by path
	began   time.Time         // when the first write arrived
	written chan struct{}
}

func (s *saver) laneOf(path string) *lane { return &s.lanes[maphash.String(s.seed, path)%saveLanes] }

// save schedules a write of the file at path, and returns at once. It replaces any write of that
// file that is still waiting.
//
// prepare returns the function that writes the file, or nil if there is nothing to write. Calls of
// prepare for one file take turns, so the latest content that prepare has read is written last.
// prepare must not wait for the disk.
func (s *saver) save(path string, prepare func() (write func())) {
	l := s.laneOf(path)
	l.mu.Lock()
	defer l.mu.Unlock()
	write := prepare()
	if write == nil {
		return
	}
	if l.next == nil {
		l.next = &saveBatch{writes: map[string]func(){}, began: time.Now(), written: make(chan struct{})}
	}
	l.next.writes[path] = write
	if l.writing == nil {
		l.writing, l.next = l.next, nil
		go l.writeFrom(l.writing)
	}
}

// writeFrom writes b and all later batches.
func (l *lane) writeFrom(b *saveBatch) {
	for b != nil {
		for _, write := range b.writes {
			write()
		}
		l.mu.Lock()
		close(b.written)
		l.writing, l.next = l.next, nil
		b = l.writing
		l.mu.Unlock()
	}
}

// pending returns a channel that is closed when the lane has performed all writes that are
// scheduled now, and the time at which the oldest of them arrived. The channel is nil if the lane
// is idle.
func (l *lane) pending() (written <-chan struct{}, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.writing == nil {
		return nil, time.Time{}
	}
	return cmp.Or(l.next, l.writing).written, l.writing.began
}

// await waits for the lane's scheduled writes, but only until the oldest of them has waited for
// maxSaveWait, and never beyond deadline. While the disk hangs, await therefore returns at once.
func (l *lane) await(deadline time.Time) {
	written, since := l.pending()
	if written == nil {
		return
	}
	timer := time.NewTimer(min(time.Until(deadline), maxSaveWait-time.Since(since)))
	defer timer.Stop()
	select {
	case <-written:
	case <-timer.C:
	}
}

// awaitFile waits at most maxSaveWait for the scheduled write of the file at path. The caller
// should hold no lock.
func (s *saver) awaitFile(path string) { s.laneOf(path).await(time.Now().Add(maxSaveWait)) }

// awaitAll is like [saver.awaitFile] for all files.
func (s *saver) awaitAll() {
	deadline := time.Now().Add(maxSaveWait)
	for i := range s.lanes {
		s.lanes[i].await(deadline)
	}
}

// flush waits for all scheduled writes, however long they take.
func (s *saver) flush() {
	for i := range s.lanes {
		if written, _ := s.lanes[i].pending(); written != nil {
			<-written
		}
	}
}
