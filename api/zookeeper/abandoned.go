package zookeeper

import (
	"fmt"
	"net"
	"sync"
	"time"
)

// abandoned counts by client address the connections that ended without closing their session,
// until that session's timeout. Sessions need no permission and outlive their connections, so
// one client could otherwise use up the cluster's session limit.
type abandoned struct {
	mu     sync.Mutex
	byHost map[string]int
}

func hostOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String())
	return host
}

func (a *abandoned) record(client net.Addr, timeout time.Duration) {
	host := hostOf(client)
	a.add(host, 1)
	time.AfterFunc(timeout, func() { a.add(host, -1) })
}

func (a *abandoned) add(host string, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byHost[host] += n; a.byHost[host] == 0 {
		delete(a.byHost, host)
	}
}

// admit returns an error if a client may not create another session yet.
func (a *abandoned) admit(client net.Addr) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := a.byHost[hostOf(client)]; n >= maxAbandoned {
		return fmt.Errorf("this address disconnected from %d sessions without closing them, and the limit is %d; new sessions are refused until they time out", n, maxAbandoned)
	}
	return nil
}
