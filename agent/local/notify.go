package local

// notifiers wakes goroutines that are waiting for a change. A channel is created on demand and
// deleted when it is closed, so the map's size is bounded by the number of instances and alias
// checks. It is guarded by the table's lock.
type notifiers map[topic]chan struct{}

// topic identifies the subject of a change notification.
type topic struct {
	what    byte
	service string // the instance's ID, or empty for the node
}

// Kinds of change to an instance or the node.
const (
	definitionOf byte = iota // the instance's registration has changed
	healthOf                 // a check has changed, or the instance came or went
)

// wait returns a channel that is closed at the next change.
func (n notifiers) wait(about topic) <-chan struct{} {
	if n[about] == nil {
		n[about] = make(chan struct{})
	}
	return n[about]
}

// notify wakes all waiters for a topic, by closing the channel that wait has returned to them.
func (n notifiers) notify(about topic) {
	if ch := n[about]; ch != nil {
		close(ch)
		delete(n, about)
	}
}
