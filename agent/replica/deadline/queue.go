package deadline

import "time"

type entry[K comparable] struct {
	key      K
	deadline time.Duration // on the tracker's clock
	position int           // index in the queue, or -1 if expiring
	scan     uint64        // number of the last scan that listed the key
}

func (e *entry[K]) expiring() bool { return e.position < 0 }

// queue implements [container/heap.Interface], with the earliest deadline first.
type queue[K comparable] []*entry[K]

func (q queue[K]) Len() int           { return len(q) }
func (q queue[K]) Less(i, j int) bool { return q[i].deadline < q[j].deadline }

func (q queue[K]) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].position, q[j].position = i, j
}

func (q *queue[K]) Push(x any) {
	e := x.(*entry[K])
	e.position = len(*q)
	*q = append(*q, e)
}

func (q *queue[K]) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last], *q, e.position = nil, (*q)[:last], -1
	return e
}
