package listen

import (
	"net/netip"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/loop"
)

// clientSlots limits each client address to maxClientHandshakes concurrent handshakes. The zero
// value is ready to use.
type clientSlots struct {
	mu      sync.Mutex
	clients map[netip.Addr]*clientSemaphore
}

// clientSemaphore counts the TLS handshakes in progress of one client address.
type clientSemaphore struct {
	slots     chan struct{}
	users     int           // the connections that hold a slot or wait for one
	succeeded time.Time     // when a handshake last succeeded
	released  chan struct{} // receives when a slot is released
}

// take waits until the address client has fewer than maxClientHandshakes handshakes in progress,
// and then counts one more. The caller must call release once, with the outcome of its handshake.
func (s *clientSlots) take(client netip.Addr) (release func(succeeded bool)) {
	s.mu.Lock()
	if s.clients == nil {
		s.clients = map[netip.Addr]*clientSemaphore{}
	}
	semaphore := s.clients[client]
	if semaphore == nil {
		semaphore = &clientSemaphore{slots: make(chan struct{}, maxClientHandshakes), released: make(chan struct{}, 1)}
		s.clients[client] = semaphore
	}
	semaphore.users++
	s.mu.Unlock()

	semaphore.slots <- struct{}{}
	return func(succeeded bool) {
		<-semaphore.slots
		s.mu.Lock()
		defer s.mu.Unlock()
		if succeeded {
			semaphore.succeeded = time.Now()
		}
		loop.Wake(semaphore.released)
		semaphore.users--
		if semaphore.users == 0 {
			delete(s.clients, client)
		}
	}
}

// awaitProgress slows down the accepting of connections for a busy but healthy client. It waits
// while connections of client are queued for their turn to handshake, and its handshakes keep
// succeeding. It does not wait for a client whose handshakes are stalled. Only one goroutine may
// call it at a time.
func (s *clientSlots) awaitProgress(client netip.Addr) {
	for {
		var wait time.Duration
		s.mu.Lock()
		semaphore := s.clients[client]
		if semaphore != nil && semaphore.users > maxClientHandshakes {
			wait = time.Until(semaphore.succeeded.Add(handshakeStall))
		}
		s.mu.Unlock()
		if wait <= 0 {
			return
		}
		select {
		case <-semaphore.released:
		case <-time.After(wait):
		}
	}
}
