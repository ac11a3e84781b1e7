package mvcc

import "sync/atomic"

// notifier is an event that fires once and wakes all of its listeners. Its channel is allocated
// only for the first listener, because almost all notifiers never have one.
type notifier struct {
	channel atomic.Pointer[chan struct{}]
}

// firedChannel is a closed channel that all notifiers share once they have fired.
var firedChannel = func() *chan struct{} {
	c := make(chan struct{})
	close(c)
	return &c
}()

// listen returns a channel that is closed when the notifier fires. If the notifier has already
// fired, the channel is already closed.
func (b *notifier) listen() <-chan struct{} {
	if c := b.channel.Load(); c != nil {
		return *c
	}
	fresh := make(chan struct{})
	if b.channel.CompareAndSwap(nil, &fresh) {
		return fresh
	}
	return *b.channel.Load()
}

// fire wakes all current listeners. Later calls to listen return a closed channel.
func (b *notifier) fire() {
	if c := b.channel.Swap(firedChannel); c != nil && c != firedChannel {
		close(*c)
	}
}
