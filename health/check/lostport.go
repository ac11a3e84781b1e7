package check

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// closedPort returns the address of a failed connection attempt if err proves that nothing listens
// there: the host has refused the connection, or no host has that address. For any other error it
// returns the zero value. A timeout proves nothing, because the application may only be overloaded.
func closedPort(err error) netip.AddrPort {
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || failed.Op != "dial" || failed.Addr == nil || !(errors.Is(err, errno.Refused) || errors.Is(err, errno.HostUnreachable)) {
		return netip.AddrPort{}
	}
	addr, _ := netip.ParseAddrPort(failed.Addr.String()) // the zero value for a Unix socket
	return addr
}

// lostPort remembers that a check's target has stopped listening; see [Runner.LostPort].
type lostPort struct {
	// wasOpen is set once the target has responded. Before that, a closed port only means that the
	// application has not started yet.
	wasOpen bool
	addr    netip.AddrPort // the port that has closed, or zero
	// reopened is the time of the first response since the port has closed, or zero.
	reopened time.Time
}

// note records the result of a run.
func (l *lostPort) note(found result) {
	switch {
	case found.closed.IsValid() && l.wasOpen:
		l.addr, l.reopened = found.closed, time.Time{}
	case !found.unreachable && l.reopened.IsZero():
		l.wasOpen, l.reopened = true, time.Now()
	}
}

// LostPort reports whether the check has found the port addr closed after its target had responded.
// That stays true for [registrationLag] after the port has opened again, because the new listener
// may be another application that has not registered yet.
func (r *Runner) LostPort(addr netip.AddrPort) bool {
	if r.poll == nil {
		return false
	}
	r.poll.mu.Lock()
	defer r.poll.mu.Unlock()
	l := r.poll.lost
	return addr.IsValid() && l.addr == addr && (l.reopened.IsZero() || time.Since(l.reopened) < registrationLag)
}

// ForgetLostPort tells the runner that the check's instance has registered again, so the port still
// belongs to that instance.
func (r *Runner) ForgetLostPort() {
	if r.poll == nil {
		return
	}
	r.poll.mu.Lock()
	defer r.poll.mu.Unlock()
	r.poll.lost = lostPort{}
}
