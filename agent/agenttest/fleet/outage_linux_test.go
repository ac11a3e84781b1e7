package fleet

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// BenchmarkOutage counts how often agents would gossip a change of their tag "unsynced" while all
// their checks flap, first with slow writes and then without servers. It then measures how long the
// agents take to write their failed checks once the servers return.
func BenchmarkOutage(b *testing.B) {
	c := newCluster(b)
	c.startAgents()
	flap := func() {
		for _, status := range []health.Status{health.Critical, health.Passing, health.Critical, health.Passing, health.Critical} {
			must(b, c.call("SetStatus", status))
			time.Sleep(4 * time.Second)
		}
	}
	awaitCritical := func(n int) {
		await(b, func() error { return c.call("Synced", 0) })
		// Count only the checks with the ID "app". A few nodes fail too, because a simulated agent
		// cannot refute gossip's suspicion that it has failed.
		await(b, func() error { return lists(c.servers[0], "/v1/health/state/critical?filter=CheckID%3D%3Dapp", n) })
	}
	signal := func(s syscall.Signal) {
		for _, server := range c.servers {
			server.Signal(b, s)
		}
	}
	c.phase("slow", func() {
		must(b, c.call("DelayWrites", 3*time.Second))
		flap()
		awaitCritical(*agents)
	})
	must(b, c.call("DelayWrites", time.Duration(0)))
	must(b, c.call("SetStatus", health.Passing))
	awaitCritical(0)
	c.phase("outage", func() {
		signal(syscall.SIGSTOP)
		flap()
		signal(syscall.SIGCONT)
	})
	c.phase("return", func() {
		must(b, c.call("Reconnect", 0))
		awaitCritical(*agents)
	})
}

// syncTag stands in for an agent's gossip tag "unsynced".
type syncTag struct {
	isSet   atomic.Bool
	changes atomic.Int64
}

func (t *syncTag) set(on bool) {
	t.isSet.Store(on)
	t.changes.Add(1)
}

// isolated pings the servers, like [gossip.Pool.Isolated].
func (l *serverList) isolated(context.Context) bool {
	conn, err := net.ListenPacket("udp", membersAddr.Addr().String()+":0")
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	ping, servers := bytes.NewBuffer([]byte{wirePing}), l.Servers()
	codec.NewEncoder(ping, &codec.MsgpackHandle{}).MustEncode(struct{ SeqNo uint32 }{1})
	reached, ack := map[string]bool{}, make([]byte, 64)
	for _, wait := range []time.Duration{62, 63, 125} {
		for _, s := range servers {
			_, _ = conn.WriteTo(ping.Bytes(), net.UDPAddrFromAddrPort(s.AddrPort()))
		}
		_ = conn.SetReadDeadline(time.Now().Add(wait * time.Millisecond))
		for _, from, err := conn.ReadFrom(ack); err == nil; _, from, err = conn.ReadFrom(ack) {
			reached[from.String()] = true
			if 2*len(reached) > len(servers) {
				return false
			}
		}
	}
	return true
}

// SetStatus sets the status of one check at every agent, within a second.
func (w *Worker) SetStatus(status health.Status, _ *int) error {
	tick := time.Tick(time.Second / time.Duration(len(w.clients)))
	for _, c := range w.clients {
		if err := c.registry.UpdateTTL(context.Background(), mvcc.WriteOptions{}, "app", status, ""); err != nil {
			return err
		}
		<-tick
	}
	return nil
}

// DelayWrites delays every catalog registration of the simulated agents, to imitate slow disks on
// the servers.
func (w *Worker) DelayWrites(delay time.Duration, _ *int) error {
	for _, c := range w.clients {
		c.writeDelay.Store(int64(delay))
	}
	return nil
}

// Synced returns an error if an agent has the tag "unsynced".
func (w *Worker) Synced(int, *int) error {
	for _, c := range w.clients {
		if c.unsynced.isSet.Load() {
			return fmt.Errorf("%s is unsynced", c.node.Name)
		}
	}
	return nil
}
