package gossip

import (
	"bytes"
	"log/slog"
	"net"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// A restarted agent can receive gossip about its name as soon as its port is bound. If memberlist
// handles that before it has listed itself, it can keep itself as dead, and never joins.
func TestGossipAboutOwnNameDuringStartup(t *testing.T) {
	t.Parallel()
	for range 20 {
		log := &lines{}
		cfg := Config{
			Self: Member{Name: "n0", ID: nodeID(0)}, Bind: ownAddress(), Datacenter: "dc1", Timing: quick(),
			Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})),
			Event:  func(byte, uint64, []byte) {},
		}
		p, err := newPool(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if p.self.at, err = p.transport.listen(cfg); err != nil {
			t.Fatal(err)
		}
		packet := bytes.NewBuffer([]byte{wireAlive})
		codec.NewEncoder(packet, &codec.MsgpackHandle{}).MustEncode(map[string]any{
			"Incarnation": 1, "Node": "n0", "Addr": p.self.at.Addr().AsSlice(), "Port": 1, "Meta": p.self.published.Load().raw,
			"Vsn": []byte{ProtocolMin, ProtocolMax, ProtocolCur, DelegateMin, DelegateMax, DelegateCur},
		})
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(p.self.at))
		if err != nil {
			t.Fatal(err)
		}
		_, err = conn.Write(packet.Bytes())
		if _ = conn.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := p.serve(cfg); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Close() })
		n := &node{Pool: p, name: "n0", t: t, log: log}
		n.wait(maxWait, "the packet is handled", func() bool { return log.has("Conflicting address") || log.has("Refuting an alive") })
		if !log.has("Conflicting address") || !knows(n, []*node{n}) {
			t.Fatalf("the packet was handled before this member was listed:\n%s", log)
		}
	}
}
