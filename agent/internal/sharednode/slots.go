package sharednode

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// slots limits the concurrent runs of checks, whose silent targets would otherwise use up files and memory. A run
// starts in the quick lane, and must leave it after quickTime, so hung targets cannot keep others from starting.
type slots struct {
	mu          sync.Mutex
	quick, slow lane
}

// run is a run of a check that waits for a slot or has one.
type run struct {
	ctx     context.Context
	service string
	weight  int
	timeout time.Duration // of the check
	// do returns false if it was interrupted, and must be repeated.
	do func(context.Context) bool

	lane  *lane     // where it waits or runs, or nil
	turn  uint64    // orders the runs of a lane by the time since which they wait or run
	began time.Time // when it got its slot
	// inLane and inShare are its places in the queues while it waits.
	inLane, inShare *list.Element
	interrupt       context.CancelFunc
	retry           *time.Timer // set while it waits for the slow lane
}

// slotCount returns the size of each of a member's two sets of slots. A limit is zero if it is unknown.
func slotCount(files uint64, memory int64) int {
	runs := uint64(maxRuns)
	if files > 0 {
		runs = min(runs, files/filesPerRun)
	}
	if memory > 0 {
		runs = min(runs, uint64(memory/memoryPerRun))
	}
	return max(int(runs)/2, quickShare)
}

func newSlots(count int) *slots {
	return &slots{quick: newLane(count / quickShare), slow: newLane(count - count/quickShare)}
}

// add calls r.do in a new goroutine once there is a slot. Call cancel after r.ctx is done, to end the wait.
func (s *slots) add(r *run) (cancel func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.quick.enqueue(r)
	s.dispatch()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r.inLane != nil {
			r.lane.remove(r)
		}
	}
}

// dispatch fills the free slots. New runs also get the slots that no slow run waits for.
func (s *slots) dispatch() {
	for _, step := range [...]struct{ from, to *lane }{{&s.quick, &s.quick}, {&s.slow, &s.slow}, {&s.quick, &s.slow}} {
		for !step.to.full() && step.from.waiting.Len() > 0 {
			r := step.from.next()
			step.to.occupy(r)
			var ctx context.Context
			ctx, r.interrupt = context.WithCancel(r.ctx)
			go s.execute(ctx, r)
		}
	}
}

func (s *slots) execute(ctx context.Context, r *run) {
	timer := time.AfterFunc(quickTime, func() { s.demote(r) })
	finished := r.do(ctx)
	timer.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	r.interrupt()
	r.interrupt = nil
	if r.lane != nil {
		r.lane.remove(r)
	}
	if !finished && r.ctx.Err() == nil {
		s.postpone(r)
	}
	s.dispatch()
}

// postpone queues an interrupted run for the slow lane. If it gets no slot in the time that it could have taken, it
// starts over, because its target may have recovered, or another run may have to give way by then.
func (s *slots) postpone(r *run) {
	s.slow.enqueue(r)
	turn := r.turn
	r.retry = time.AfterFunc(max(r.timeout, minSlowWait), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r.lane == &s.slow && r.turn == turn {
			s.slow.remove(r)
			s.quick.enqueue(r)
			s.dispatch()
		}
	})
}

// demote moves a run from the quick lane to the slow one. If that is full, it interrupts this run or another.
func (s *slots) demote(r *run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.lane != &s.quick {
		return
	}
	if s.slow.full() {
		victim := s.slow.victimFor(r)
		if victim == nil {
			r.interrupt()
			return
		}
		s.slow.remove(victim)
		victim.interrupt()
	}
	s.quick.remove(r)
	s.slow.occupy(r)
	s.dispatch()
}
