package gossip

import (
	"fmt"
	"net/netip"

	"github.com/hashicorp/memberlist"
)

// SendNotice sends an event to one member, in one packet that may be lost or duplicated. Unlike [Pool.Send], it does not
// advance the pool's clock: thousands of such events would make the members discard the broadcasts of others as too old.
// The kind 255 is reserved.
func (p *Pool) SendNotice(to netip.AddrPort, kind byte, payload []byte) error {
	if len(payload) > MaxEvent {
		return fmt.Errorf("cannot send an event of %d bytes: the limit is %d", len(payload), MaxEvent)
	}
	m := message{kind: kindNotice, name: p.self.name, event: kind, payload: payload}
	p.events.sendOnce([]memberlist.Address{{Addr: to.String()}}, m.encode())
	return nil
}

// receiveNotice queues a notice, but leaves half of the queue to broadcasts, which nobody repeats.
func (e *events) receiveNotice(m message) {
	if m.event == eventStopping {
		e.table.mu.Lock()
		defer e.table.mu.Unlock()
		e.crashes.recordStop(m)
		return
	}
	if len(e.waiting) < cap(e.waiting)/2 {
		select {
		case e.waiting <- m:
		default:
		}
	}
}
