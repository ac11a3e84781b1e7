package consensus

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

// watchedLog wraps the log store to detect failed and hung calls. It returns most errors to Raft,
// so that a leader that cannot store entries steps down. Where an error would leave Raft with a
// wrong view of the log, it retries the call until it succeeds. The underlying store discards the
// data of a failed write. The only server of a cluster then starts an election every one to two
// election timeouts, until it can write again.
type watchedLog struct {
	store     raft.LogStore
	snapshots *storage.Snapshots
	watch     *diskWatch
	logger    hclog.Logger
	// fault describes the failure of the last append, or is nil if that append succeeded.
	fault atomic.Pointer[Fault]
	// stuck describes the failure of a call that is being retried while Raft waits. It is nil at
	// other times.
	stuck atomic.Pointer[Fault]
	// truncated is true from the time when Raft removes the end of the log until it has stored the
	// entries that replace it.
	truncated atomic.Bool

	ending <-chan struct{} // closed when the node stops, which ends the retries
	gaveUp func()          // called before retry ends one of Raft's goroutines

	configurations configurations
}

var _ raft.LogStore = (*watchedLog)(nil)

// configurations tracks the log indexes of the last two Raft configurations. Raft returns to the
// earlier one if the latest is truncated from the log.
type configurations struct {
	mu           sync.Mutex
	last, before uint64
}

// add records that the entry at index is a configuration.
func (c *configurations) add(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.last {
		c.last, c.before = index, c.last
	}
}

// truncate records that the entries starting at index from were removed.
func (c *configurations) truncate(from uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last >= from {
		c.last = min(c.before, from-1)
		c.before = 0
	}
}

func (c *configurations) index() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

// FirstIndex returns the index of the first entry.
func (s *watchedLog) FirstIndex() (uint64, error) {
	defer s.watch.end(s.watch.begin(storeCall{verb: "reading the first index"}))
	return s.store.FirstIndex()
}

// LastIndex returns the index of the last entry.
func (s *watchedLog) LastIndex() (uint64, error) {
	defer s.watch.end(s.watch.begin(storeCall{verb: "reading the last index"}))
	return s.store.LastIndex()
}

// GetLog reads an entry.
func (s *watchedLog) GetLog(index uint64, log *raft.Log) error {
	defer s.watch.end(s.watch.begin(storeCall{verb: "reading", first: index, last: index}))
	return s.store.GetLog(index, log)
}

// StoreLog stores an entry.
func (s *watchedLog) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries to the log.
//
// In two cases, it retries until the append succeeds, because Raft does not handle the error
// correctly. Raft adopts a new configuration even if storing it fails. And after a truncation, Raft
// keeps its old last index until new entries are stored. During the retries Raft is blocked, so the
// server neither leads nor votes.
func (s *watchedLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	call := storeCall{verb: "storing", first: logs[0].Index, last: logs[len(logs)-1].Index}
	var err error
	if s.truncated.Load() || logs[0].Type == raft.LogConfiguration {
		s.retry(call, func() error { return s.try(call, logs) })
	} else {
		err = s.try(call, logs)
	}
	if err != nil {
		return err
	}
	s.truncated.Store(false)
	for _, log := range logs {
		if log.Type == raft.LogConfiguration {
			s.configurations.add(log.Index)
		}
	}
	return nil
}

// try makes one attempt to store entries, and updates s.fault.
func (s *watchedLog) try(call storeCall, logs []*raft.Log) error {
	defer s.watch.end(s.watch.begin(call))
	err := s.store.StoreLogs(logs)
	if err != nil {
		s.fault.Store(s.watch.failing(call, err))
	} else if s.fault.Load() != nil {
		s.fault.Store(nil)
	}
	return err
}

// retry calls try until it succeeds. If the node stops first, retry ends the calling goroutine, as
// [watchedStable.retry] does.
func (s *watchedLog) retry(call storeCall, try func() error) {
	for {
		err := try()
		if err == nil {
			if s.stuck.Swap(nil) != nil {
				s.logger.Info("the disk has recovered", "path", s.watch.path)
				s.watch.notify()
			}
			return
		}
		if s.stuck.Swap(s.watch.failing(call, err)) == nil {
			s.logger.Error("disk failure during a required Raft log update; retrying until it succeeds",
				"path", s.watch.path, "call", call.String(), "error", err)
			s.watch.notify()
		}
		timer := time.NewTimer(storeRetry)
		select {
		case <-timer.C:
		case <-s.ending:
			timer.Stop()
			s.gaveUp()
			runtime.Goexit()
		}
	}
}

// DeleteRange removes entries. If Raft removes the end of the log in order to replace it,
// DeleteRange retries until it succeeds, because Raft could not tell whether a failed attempt has
// removed the entries.
func (s *watchedLog) DeleteRange(first, last uint64) error {
	call := storeCall{verb: "removing", first: first, last: last}
	try := func() error {
		defer s.watch.end(s.watch.begin(call))
		return s.store.DeleteRange(first, last)
	}
	end, err := s.LastIndex()
	if err != nil {
		return err
	}
	if snapshot, _ := s.snapshots.Newest(); last < end || last <= snapshot.Index {
		return try()
	}
	s.retry(call, try)
	s.truncated.Store(true)
	s.configurations.truncate(first)
	return nil
}

// watchedStable wraps the stable store, and retries each write until it succeeds. It has no other
// safe choice: Raft panics if it cannot store a term, and pretending that a vote was stored could
// elect two leaders.
type watchedStable struct {
	store  raft.StableStore
	watch  *diskWatch
	logger hclog.Logger
	// fault describes the last failure of the write that is being retried, or is nil.
	fault atomic.Pointer[Fault]
	// begun reports whether Raft has written to this store since startup.
	begun atomic.Bool
	// voteTerm holds the term of a vote that SetUint64 has received but not stored yet. Set stores
	// the term after the vote's candidate.
	voteTerm uint64

	ending     chan struct{} // closed when the node stops, which ends the retries
	gaveUp     chan struct{} // closed when a retry has ended one of Raft's goroutines
	giveUp     sync.Once
	logMu      sync.Mutex
	lastLogged time.Time // when a failure was last logged; guarded by logMu
}

var _ raft.StableStore = (*watchedStable)(nil)

func newWatchedStable(store raft.StableStore, watch *diskWatch, logger hclog.Logger) *watchedStable {
	return &watchedStable{
		store: store, watch: watch, logger: logger,
		ending: make(chan struct{}), gaveUp: make(chan struct{}),
	}
}

// Get reads a value. It must return errors unchanged, because Raft recognizes a missing key by the
// error's text. After any other error, Raft grants no vote.
func (s *watchedStable) Get(key []byte) ([]byte, error) {
	defer s.watch.end(s.watch.begin(storeCall{verb: "reading", key: string(key)}))
	return s.store.Get(key)
}

// GetUint64 reads a number, like Get.
func (s *watchedStable) GetUint64(key []byte) (uint64, error) {
	defer s.watch.end(s.watch.begin(storeCall{verb: "reading", key: string(key)}))
	return s.store.GetUint64(key)
}

// Set stores a value, and retries until that succeeds.
//
// Raft stores the term of a vote before its candidate. A crash between those writes would grant the
// new term's vote to the previous candidate, without a comparison of logs. Set therefore stores the
// candidate first, and then the term that SetUint64 has held back. After a crash, that leaves a
// wrong candidate for an earlier term, which is harmless.
func (s *watchedStable) Set(key, value []byte) error {
	s.begun.Store(true)
	err := s.retry(string(key), func() error { return s.store.Set(key, value) })
	if err != nil || string(key) != storage.KeyVoteCandidate {
		return err
	}
	return s.retry(storage.KeyVoteTerm, func() error { return s.store.SetUint64([]byte(storage.KeyVoteTerm), s.voteTerm) })
}

// SetUint64 stores a number, and retries until that succeeds. The term of a vote is only held back
// here, and [watchedStable.Set] stores it.
func (s *watchedStable) SetUint64(key []byte, value uint64) error {
	if string(key) == storage.KeyVoteTerm {
		s.voteTerm = value
		return nil
	}
	if s.begun.CompareAndSwap(false, true) {
		// Raft's first write at startup repeats the term that it has just read. Skip that write if
		// the value is unchanged, so that a server can start on a full disk.
		stored, err := s.store.GetUint64(key)
		if err == nil && stored == value {
			return nil
		}
	}
	return s.retry(string(key), func() error { return s.store.SetUint64(key, value) })
}

// retry calls write until it succeeds. If the node stops first, retry ends the calling goroutine
// with runtime.Goexit, which runs its deferred calls. It cannot return instead: an error would make
// Raft panic, and nil would claim that the value is stored.
func (s *watchedStable) retry(key string, write func() error) error {
	call := storeCall{verb: "storing", key: key}
	began := time.Now()
	for {
		place := s.watch.begin(call)
		err := write()
		s.watch.end(place)
		if err == nil {
			if s.fault.Swap(nil) != nil {
				s.logger.Info("the disk has recovered", "path", s.watch.path, "after", time.Since(began))
			}
			return nil
		}
		s.fault.Store(s.watch.failing(call, err))
		s.report(key, err)
		timer := time.NewTimer(storeRetry)
		select {
		case <-timer.C:
		case <-s.ending:
			timer.Stop()
			s.giveUpNow()
			runtime.Goexit()
		}
	}
}

// giveUpNow tells Stop not to wait for pending Raft calls any longer. It is called when a retry
// loop is about to end one of Raft's goroutines, after which those calls may never complete.
func (s *watchedStable) giveUpNow() { s.giveUp.Do(func() { close(s.gaveUp) }) }

// report logs a failed write, at most once per failureLogInterval.
func (s *watchedStable) report(key string, err error) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	if !s.lastLogged.IsZero() && time.Since(s.lastLogged) < failureLogInterval {
		return
	}
	s.lastLogged = time.Now()
	s.logger.Error("disk failure while storing the term or vote; this server cannot take part in elections until a retry succeeds",
		"path", s.watch.path, "key", key, "error", err)
}
