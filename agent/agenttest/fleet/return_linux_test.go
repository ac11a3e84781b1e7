package fleet

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

// BenchmarkReturn measures the state exchanges that servers start when all agents appear at once
// with the tag "unsynced". This is the worst case, because no gossip about the tag ever arrives.
// The agents keep the tag for the steady time, and then remove it.
func BenchmarkReturn(b *testing.B) {
	c := newCluster(b)
	unsynced, synced := memberState(true), memberState(false)
	c.exchanges.state.Store(&unsynced)
	for _, s := range c.servers {
		announce(b, s, unsynced)
	}
	await(b, func() error { return lists(c.servers[0], "/v1/catalog/nodes", *agents+len(c.servers)) })
	measure := func(name string) {
		count, bytes := c.exchanges.count.Load(), c.exchanges.bytes.Load()
		c.phase(name, func() { time.Sleep(*steady) })
		serverSeconds := steady.Seconds() * float64(len(c.servers))
		report(b, name+"-exchanges/s/server", float64(c.exchanges.count.Load()-count)/serverSeconds)
		report(b, name+"-kB/s/server", float64(c.exchanges.bytes.Load()-bytes)/1000/serverSeconds)
	}
	measure("unsynced")

	c.exchanges.state.Store(&synced)
	report(b, "tags-gone-s", await(b, c.tagsAreGone).Seconds())
	measure("synced")
}

// tagsAreGone returns an error if a server lists a member with the tag "unsynced".
func (c *cluster) tagsAreGone() error {
	for _, s := range c.servers {
		var members []gossip.Member
		if err := get(s, "/v1/agent/members", &members); err != nil {
			return err
		}
		for _, m := range members {
			if m.Tags[gossip.UnsyncedTag] != "" {
				return fmt.Errorf("%s lists %s as unsynced", s.IP, m.Name)
			}
		}
	}
	return nil
}

// exchangeResponder responds to the servers' state exchanges on behalf of all simulated agents.
type exchangeResponder struct {
	state        atomic.Pointer[[]byte] // the response; while it is nil, connections are closed
	count, bytes atomic.Int64           // bytes counts both directions
}

func (e *exchangeResponder) serve(conn net.Conn) {
	state, kind := e.state.Load(), make([]byte, 1)
	if state == nil {
		return
	}
	if _, err := conn.Read(kind); err != nil || kind[0] != wirePushPull {
		return
	}
	sent := make(chan int)
	go func() {
		n, _ := conn.Write(*state)
		sent <- n
	}()
	received, _ := io.Copy(io.Discard, conn)
	e.bytes.Add(received + int64(<-sent))
	e.count.Add(1)
}
