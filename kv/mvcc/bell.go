package mvcc

import "sync/atomic"

// notifier rings once, for all who listen. Its channel is made for the first who
// listens, because nearly all bells never have anybody.
type notifier struct {
	channel atomic.Pointer[chan struct{}]
}

// firedChannel is the channel of all bells that rang before anybody listened.
var firedChannel = func() *chan struct{} {
	c := make(chan struct{})
	close(c)
	return &c
}()

// listen returns a channel that is closed when the bell rings, or closed already
// if it has.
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

// fire wakes all who listen, now and later.
func (b *notifier) fire() {
	if c := b.channel.Swap(firedChannel); c != nil && c != firedChannel {
		close(*c)
	}
}
