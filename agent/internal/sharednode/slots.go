package sharednode

import (
	"context"
	"sync"
)

// slots limits the concurrent runs of checks. Silent targets would otherwise use up the file descriptors that Raft and
// other checks need. One service gets only a part, so that its targets delay no other service's checks.
type slots struct {
	all chan struct{}

	mu       sync.Mutex
	services map[string]*serviceSlots
}

type serviceSlots struct {
	taken chan struct{}
	users int // running or waiting
}

// newSlots returns the slots for a limit of open files, which is zero if it is unknown.
func newSlots(files uint64) *slots {
	runs := uint64(maxRuns)
	if files > 0 {
		runs = min(runs, max(files/filesPerRun, serviceShare))
	}
	return &slots{all: make(chan struct{}, runs), services: map[string]*serviceSlots{}}
}

// run waits for a slot and calls do, unless ctx is done first.
func (s *slots) run(ctx context.Context, service string, do func()) {
	defer s.count(service, -1)
	for _, taken := range []chan struct{}{s.count(service, 1), s.all} {
		select {
		case taken <- struct{}{}:
			defer func() { <-taken }()
		case <-ctx.Done():
			return
		}
	}
	do()
}

// count changes the number of a service's users, and returns its slots.
func (s *slots) count(service string, change int) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.services[service]
	if own == nil {
		own = &serviceSlots{taken: make(chan struct{}, cap(s.all)/serviceShare)}
		s.services[service] = own
	}
	if own.users += change; own.users == 0 {
		delete(s.services, service)
	}
	return own.taken
}
