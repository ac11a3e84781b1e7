package sharednode

import (
	"cmp"
	"container/heap"
	"container/list"
	"time"
)

// lane lets a fixed number of checks execute concurrently, and queues the rest. One execution of a
// check is a [run], and each run occupies one of the lane's slots. The lane divides its slots
// fairly among services.
type lane struct {
	size    int
	running map[*run]*share
	waiting list.List         // elements are *run, oldest first
	shares  map[string]*share // by service, for services with runs in this lane
	ranking ranking
	turns   uint64 // logical clock for run.turn and share.delayed
	// servedOldest is when [lane.next] last let the check that had waited longest go first.
	// Normally it prefers a check of the service with the lowest load.
	servedOldest time.Time
}

// share holds the executing and the waiting checks of one service in a [lane].
type share struct {
	load    int       // total weight of the service's runs that have slots
	waiting list.List // elements are *run, oldest first
	rank    int       // index in lane.ranking while any run is waiting
	// delayed records when a slow check of this service last gave up its slot, as a value of the
	// counter lane.turns. A check is slow if it had the slot for at least quickTime. The service's
	// waiting checks are ranked as if they had only arrived then. Otherwise a backlog of checks
	// with hung targets would go before the checks of other services.
	delayed uint64
}

func (s *share) first() *run { return s.waiting.Front().Value.(*run) }

func newLane(size int) lane {
	return lane{size: size, running: map[*run]*share{}, shares: map[string]*share{}}
}

func (l *lane) full() bool { return len(l.running) >= l.size }

func (l *lane) load(service string) int {
	if s := l.shares[service]; s != nil {
		return s.load
	}
	return 0
}

// update calls the given function to modify a service's [share], and then restores the order of
// l.ranking. It creates and deletes shares as needed.
func (l *lane) update(service string, change func(*share)) {
	s := l.shares[service]
	if s == nil {
		s = new(share)
		l.shares[service] = s
	} else if s.waiting.Len() > 0 {
		heap.Remove(&l.ranking, s.rank)
	}
	if change(s); s.waiting.Len() > 0 {
		heap.Push(&l.ranking, s)
	} else if s.load == 0 {
		delete(l.shares, service)
	}
}

func (l *lane) enqueue(r *run) {
	l.turns++
	r.lane, r.turn = l, l.turns
	l.update(r.service, func(s *share) { r.inLane, r.inShare = l.waiting.PushBack(r), s.waiting.PushBack(r) })
}

func (l *lane) occupy(r *run) {
	l.turns++
	r.lane, r.turn, r.began = l, l.turns, time.Now()
	l.update(r.service, func(s *share) { l.running[r], s.load = s, s.load+r.weight })
}

// remove takes r out of the queue if r is waiting, and frees its slot if r is executing.
func (l *lane) remove(r *run) {
	l.update(r.service, func(s *share) {
		if r.inLane != nil {
			l.waiting.Remove(r.inLane)
			s.waiting.Remove(r.inShare)
		} else {
			delete(l.running, r)
			s.load -= r.weight
			if time.Since(r.began) >= quickTime {
				l.turns++
				s.delayed = l.turns
			}
		}
	})
	if r.retry != nil {
		r.retry.Stop()
	}
	r.lane, r.inLane, r.inShare, r.retry = nil, nil, nil, nil
}

// next chooses the waiting [run] that starts next, removes it from the queue, and returns it. The
// queue must not be empty.
func (l *lane) next() *run {
	r := l.ranking[0].first()
	if time.Since(l.servedOldest) >= oldestEvery {
		r, l.servedOldest = l.waiting.Front().Value.(*run), time.Now()
	}
	l.remove(r)
	return r
}

// victimFor returns the executing check that must be interrupted to make room for r, or nil if r
// itself must wait. The lane must be full.
func (l *lane) victimFor(r *run) *run {
	// Interrupt a check because of its long timeout only if such checks fill more than half of the
	// lane. Otherwise one service with short timeouts could keep the long checks from ever
	// finishing.
	if longest, count := l.longRunning(r.timeout); count > l.size/2 {
		return longest
	}
	if heaviest := l.heaviest(); l.load(heaviest.service) > l.load(r.service)+r.weight {
		return heaviest
	}
	return nil
}

// longRunning counts the checks in the lane that have been executing for at least maxProbeTime. It
// counts only checks whose timeout is longer than both maxProbeTime and the given timeout. It also
// returns the counted check with the longest timeout, preferring the newest.
func (l *lane) longRunning(timeout time.Duration) (longest *run, count int) {
	now := time.Now()
	for r := range l.running {
		if r.timeout <= max(timeout, maxProbeTime) || now.Sub(r.began) < maxProbeTime {
			continue
		}
		count++
		if longest == nil || r.timeout > longest.timeout || (r.timeout == longest.timeout && r.turn > longest.turn) {
			longest = r
		}
	}
	return longest, count
}

// heaviest finds the service with the highest load, and returns its most recently started check.
// That check is the best one to interrupt, because older checks are closer to a result.
func (l *lane) heaviest() (found *run) {
	most := 0
	for r, s := range l.running {
		if s.load > most || (s.load == most && r.turn > found.turn) {
			found, most = r, s.load
		}
	}
	return found
}

// ranking is a min-heap of the services that have checks waiting in a lane. Its first element is
// the service whose load would be lowest after starting its next check.
type ranking []*share

func (h ranking) Len() int { return len(h) }

func (h ranking) Less(i, j int) bool {
	a, b := h[i].first(), h[j].first()
	return cmp.Or(cmp.Compare(h[i].load+a.weight, h[j].load+b.weight), cmp.Compare(max(a.turn, h[i].delayed), max(b.turn, h[j].delayed))) < 0
}

func (h ranking) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].rank, h[j].rank = i, j
}

func (h *ranking) Push(x any) {
	s := x.(*share)
	s.rank, *h = len(*h), append(*h, s)
}

func (h *ranking) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return s
}
