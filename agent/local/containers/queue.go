package containers

import linked "container/list"

// queue holds distinct container IDs in the order of their arrival. The zero value is empty.
type queue struct {
	order linked.List
	byID  map[string]*linked.Element
}

func (q *queue) len() int { return len(q.byID) }

func (q *queue) add(id string) {
	if q.byID == nil {
		q.byID = map[string]*linked.Element{}
	}
	if q.byID[id] == nil {
		q.byID[id] = q.order.PushBack(id)
	}
}

func (q *queue) remove(id string) {
	if element := q.byID[id]; element != nil {
		q.order.Remove(element)
		delete(q.byID, id)
	}
}

// first returns the oldest ID. The queue must not be empty.
func (q *queue) first() string { return q.order.Front().Value.(string) }
