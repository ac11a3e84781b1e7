package sharednode

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// slots limits how many checks execute concurrently. Each execution (a [run]) needs one slot.
// Without a limit, checks of unresponsive targets would use up the server's file descriptors and
// memory.
//
// The slots are divided into two groups, called lanes. A check starts in the quick lane, and must
// move to the slow lane after quickTime. Checks of hung targets thus leave the quick lane soon, and
// cannot keep other checks from starting.
type slots struct {
	mu          sync.Mutex
	quick, slow lane
}

// run is one execution of a check, which is either waiting for a slot or running in one.
type run struct {
	ctx     context.Context
	service string
	weight  int
	timeout time.Duration // the check's timeout
	// do executes the check. It returns false if it was interrupted and must be repeated.
	do func(context.Context) bool

	lane  *lane     // the lane in which the run waits or runs, or nil
	turn  uint64    // lane.turns when the run was queued or got its slot
	began time.Time // when the run got its current slot
	// inLane and inShare are this check's positions in the two queues lane.waiting and
	// share.waiting. They are nil unless the check is waiting for a slot.
	inLane, inShare *list.Element
	interrupt       context.CancelFunc
	retry           *time.Timer // set while an interrupted run waits for the slow lane
}

// slotCount returns how many of a member's own checks may execute concurrently. The same number
// applies separately to the checks that it repeats for other members. The parameters are the
// process's limits of open files and of memory, or zero if they are unknown.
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

// add queues the execution of a check, and calls r.do in a new goroutine once the concurrency limit
// allows. After r.ctx is done, the caller must call the returned function to remove r from the
// queue.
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

// dispatch starts waiting checks until no slot is free. Each lane serves its own queue first. If
// the slow lane then still has free slots, they go to checks from the quick lane's queue. The
// caller must hold s.mu.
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

// postpone queues an interrupted check for the slow lane. The check waits there for its own
// timeout, but at least for minSlowWait. If it has not started by then, it returns to the quick
// lane's queue. Its target may have recovered meanwhile, or the check may now be able to displace
// another. The caller must hold s.mu.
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

// demote moves a check that has been executing for quickTime from the quick lane to the slow lane.
// If the slow lane is full, demote interrupts either this check or a check in the slow lane; see
// [lane.victimFor].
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
