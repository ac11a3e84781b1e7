package sharednode

import (
	"cmp"
	"container/heap"
	"container/list"
	"time"
)

// lane divides a number of slots among services.
type lane struct {
	size    int
	running map[*run]*share
	waiting list.List         // of *run, oldest first
	shares  map[string]*share // of the services that have runs here
	ranking ranking
	turns   uint64 // a logical clock
	// servedOldest is when next last ignored the ranking.
	servedOldest time.Time
}

// share is a service's part of a lane.
type share struct {
	load    int       // the sum of the weights of its runs that have slots
	waiting list.List // of *run, oldest first
	rank    int       // its index in the ranking, while it has waiting runs
	// delayed is the turn at which one of its runs last gave up a slot after quickTime or more. Its waiting runs rank as
	// if they had arrived then, so a backlog of hung targets does not go before other services.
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

// update changes a service's share, and keeps the ranking in order.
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

// remove takes a run out of the queue or its slot.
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

// next removes and returns the waiting run that gets the next slot. There must be one.
func (l *lane) next() *run {
	r := l.ranking[0].first()
	if time.Since(l.servedOldest) >= oldestEvery {
		r, l.servedOldest = l.waiting.Front().Value.(*run), time.Now()
	}
	l.remove(r)
	return r
}

// victimFor returns the run that gives its slot to r, or nil. The lane must be full.
func (l *lane) victimFor(r *run) *run {
	// Long runs keep half of the lane, or one service's short timeouts could keep them from ever finishing.
	if longest, count := l.lingering(r.timeout); count > l.size/2 {
		return longest
	}
	if heaviest := l.heaviest(); l.load(heaviest.service) > l.load(r.service)+r.weight {
		return heaviest
	}
	return nil
}

// lingering counts the runs that have held their slots for maxProbeTime, and whose timeouts exceed both that and
// timeout. It also returns the newest of those with the longest timeout.
func (l *lane) lingering(timeout time.Duration) (longest *run, count int) {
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

// heaviest returns the newest run of the service with the highest load. Older runs are closer to a result.
func (l *lane) heaviest() (found *run) {
	most := 0
	for r, s := range l.running {
		if s.load > most || (s.load == most && r.turn > found.turn) {
			found, most = r, s.load
		}
	}
	return found
}

// ranking is a heap of the shares that have waiting runs. The first would have the lowest load with its next run.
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
