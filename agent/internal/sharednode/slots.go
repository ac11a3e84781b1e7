package sharednode

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// slots limits the number of concurrent runs of checks. Without a limit, checks of unresponsive
// targets would use up the server's file descriptors and memory.
//
// The slots are divided into two lanes. A run starts in the quick lane, and must move to the slow
// lane after quickTime. Hung targets therefore cannot keep other checks from starting.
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
	// inLane and inShare are the run's elements in lane.waiting and share.waiting. They are nil
	// unless the run is waiting.
	inLane, inShare *list.Element
	interrupt       context.CancelFunc
	retry           *time.Timer // set while an interrupted run waits for the slow lane
}

// slotCount returns the number of slots in each of a member's two pools. files and memory are the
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

// add queues a run, and calls r.do in a new goroutine once a slot is free. After r.ctx is done, the
// caller must call cancel to remove the run from the queue.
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

// dispatch starts waiting runs in all free slots. Slots of the slow lane that no interrupted run is
// waiting for go to runs from the quick lane's queue. The caller must hold s.mu.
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

// postpone queues an interrupted run for the slow lane. If the run gets no slot within its timeout
// (and at least minSlowWait), it starts over in the quick lane. By then its target may have
// recovered, or the run may be able to displace another. The caller must hold s.mu.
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

// demote moves a run that has used up quickTime from the quick lane to the slow lane. If the slow
// lane is full, it interrupts either this run or one in the slow lane; see [lane.victimFor].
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
