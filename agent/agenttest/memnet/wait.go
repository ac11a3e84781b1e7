package memnet

import (
	"context"
	"net/netip"
	"os"
	"time"
)

// signal wakes the goroutines that wait for a change. The network's mutex guards it.
type signal struct{ c chan struct{} }

func (s *signal) broadcast() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// wait blocks until s is broadcast, the time until is reached, or ctx is done. A zero time sets no
// limit. The caller must hold the network's mutex, which wait releases while it blocks.
func (n *Network) wait(ctx context.Context, s *signal, until time.Time) {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	changed := s.c
	n.mu.Unlock()
	defer n.mu.Lock()
	var expired <-chan time.Time
	if !until.IsZero() && until.Before(forever) {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-changed:
	case <-expired:
	case <-ctx.Done():
	}
}

// message is a datagram or the data of one write to a stream. Nil data ends a stream.
type message struct {
	data []byte
	due  time.Time
	from netip.AddrPort // sender's address; set only for datagrams
}

// inbox holds the data on its way to a socket, and the socket's deadlines.
type inbox struct {
	host    *Host
	queue   []message
	changed signal
	err     error // if set, all further reads and writes return it

	readDeadline, writeDeadline time.Time
}

// await waits until the first queued message is due, and the time that held returns has passed. It
// returns an error if the socket fails or the read deadline expires first.
func (in *inbox) await(held func() time.Time) error {
	for {
		now, next := time.Now(), in.readDeadline
		if err := in.check(now, next); err != nil {
			return err
		}
		if len(in.queue) > 0 {
			due := later(in.queue[0].due, held())
			if !now.Before(due) {
				return nil
			}
			if next.IsZero() || due.Before(next) {
				next = due
			}
		}
		in.host.network.wait(context.Background(), &in.changed, next)
	}
}

// check returns the error with which a read or write must fail now: the socket's error, or a
// timeout if the deadline has passed. Otherwise it returns nil.
func (in *inbox) check(now, deadline time.Time) error {
	if in.err == nil && !deadline.IsZero() && !now.Before(deadline) {
		return os.ErrDeadlineExceeded
	}
	return in.err
}

// pop removes the first message.
func (in *inbox) pop() {
	in.queue[0] = message{}
	in.queue = in.queue[1:]
}

// fail discards the queue and makes all further calls return err.
func (in *inbox) fail(err error) {
	in.err, in.queue = err, nil
	in.changed.broadcast()
}

// SetDeadline implements [net.Conn].
func (in *inbox) SetDeadline(t time.Time) error {
	_ = in.SetWriteDeadline(t)
	return in.SetReadDeadline(t)
}

// SetReadDeadline implements [net.Conn].
func (in *inbox) SetReadDeadline(t time.Time) error {
	defer in.host.lock()()
	in.readDeadline = t
	in.changed.broadcast()
	return nil
}

// SetWriteDeadline implements [net.Conn].
func (in *inbox) SetWriteDeadline(t time.Time) error {
	defer in.host.lock()()
	in.writeDeadline = t
	return nil
}
