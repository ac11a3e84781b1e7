package zookeeper

import (
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/muster-sd/muster/kv/znode"
)

// abandoned tracks, for each client address, the sessions whose connections ended without closing
// the session. An entry is kept for the session's timeout. Sessions need no permission and outlive
// their connections, so without a limit on them one client could use up the cluster's session
// limit.
type abandoned struct {
	mu     sync.Mutex
	byHost map[string]map[znode.SessionRef]struct{}
}

func hostOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String())
	return host
}

func (a *abandoned) record(client net.Addr, session znode.SessionRef, timeout time.Duration) {
	host := hostOf(client)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byHost[host] == nil {
		a.byHost[host] = map[znode.SessionRef]struct{}{}
	}
	a.byHost[host][session] = struct{}{}
	time.AfterFunc(timeout, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if delete(a.byHost[host], session); len(a.byHost[host]) == 0 {
			delete(a.byHost, host)
		}
	})
}

// admit returns an error if the client's address has abandoned too many sessions to create another.
// Sessions that have since ended, or were resumed at any server, do not count.
func (a *abandoned) admit(client net.Addr, tree *znode.Table) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	sessions := a.byHost[hostOf(client)]
	if len(sessions) >= maxAbandoned {
		maps.DeleteFunc(sessions, func(ref znode.SessionRef, _ struct{}) bool {
			s := tree.Session(ref.ID)
			return s == nil || s.Ref() != ref
		})
	}
	if n := len(sessions); n >= maxAbandoned {
		return fmt.Errorf("this address disconnected from %d sessions without closing them, and the limit is %d; new sessions are refused until they time out", n, maxAbandoned)
	}
	return nil
}
