package gossip

import (
	"fmt"
	"net/netip"

	"github.com/hashicorp/memberlist"
)

// SendNotice sends an event to one member, in one packet that may be lost or duplicated. The kind
// 255 is reserved.
//
// Unlike [Pool.Send], it does not advance the Lamport clock. After thousands of events that advance
// the clock, the recipient would discard the broadcasts of other members as too old.
func (p *Pool) SendNotice(to netip.AddrPort, kind byte, payload []byte) error {
	if len(payload) > MaxEvent {
		return fmt.Errorf("cannot send an event of %d bytes: the limit is %d", len(payload), MaxEvent)
	}
	m := message{kind: kindNotice, name: p.self.name, event: kind, payload: payload}
	p.events.sendOnce([]memberlist.Address{{Addr: to.String()}}, m.encode())
	return nil
}

// receiveNotice queues a notice for the event handler, or records a member's announcement of a
// clean stop. It drops the notice if the queue is half full. The other half is reserved for
// broadcasts, because a dropped broadcast is never sent again.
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
