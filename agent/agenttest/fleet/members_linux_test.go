package fleet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/version"
)

// Message types of memberlist.
const (
	wirePing     = 0
	wireAck      = 2
	wirePushPull = 6
	wireCompound = 7
	wireUser     = 8
)

// membersAddr is the gossip address of all simulated agents.
var membersAddr = netip.MustParseAddrPort("127.1.0.100:8301")

// answerProbes responds to gossip probes on behalf of the simulated agents, which do not gossip, so
// that the servers consider them alive. It passes Muster's own messages to hear, which must not
// retain them. It passes each TCP connection to serve in a new goroutine, and closes the connection
// afterwards.
func answerProbes(b *testing.B, hear func(message []byte), serve func(net.Conn)) {
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(membersAddr))
	must(b, err)
	tcp, err := net.Listen("tcp", membersAddr.String())
	must(b, err)
	b.Cleanup(func() { _, _ = udp.Close(), tcp.Close() })
	go func() {
		for conn, err := tcp.Accept(); err == nil; conn, err = tcp.Accept() {
			go func() {
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	go func() {
		buf := make([]byte, 4096)
		for n, from, err := udp.ReadFrom(buf); err == nil; n, from, err = udp.ReadFrom(buf) {
			message := buf[:n]
			if message[0] == wireCompound {
				message = message[2+2*int(message[1]):]
			}
			if message[0] == wireUser {
				hear(message[1:])
			}
			var ping struct{ SeqNo uint32 }
			if message[0] == wirePing && codec.NewDecoderBytes(message[1:], &codec.MsgpackHandle{}).Decode(&ping) == nil {
				ack := bytes.NewBuffer([]byte{wireAck})
				codec.NewEncoder(ack, &codec.MsgpackHandle{}).MustEncode(ping)
				_, _ = udp.WriteTo(ack.Bytes(), from)
			}
		}
	}()
}

// memberState returns one side of a state exchange that lists all simulated agents, with or without
// the tag "unsynced". The state without the tag is the newer one.
func memberState(unsynced bool) []byte {
	incarnation := 2
	if unsynced {
		incarnation = 1
	}
	state := bytes.NewBuffer([]byte{wirePushPull})
	encoder := codec.NewEncoder(state, &codec.MsgpackHandle{})
	encoder.MustEncode(struct{ Nodes int }{*agents})
	for i := range *agents {
		node := nodeOf(i)
		tags := map[string]string{"role": gossip.RoleClient, "dc": "dc1", "id": node.ID, "vsn": "2", "vsn_min": "2", "vsn_max": "3", version.Tag: version.Muster}
		if unsynced {
			tags[gossip.UnsyncedTag] = "1"
		}
		meta := []byte{1, 0, 0, 0, 0, 0, 0, 0, 1, byte(len(tags))} // see agent/gossip/tags.go
		for key, value := range tags {
			meta = append(append(meta, 0, byte(len(key))), key...)
			meta = append(append(meta, byte(len(value))), value...)
		}
		encoder.MustEncode(map[string]any{
			"Name": node.Name, "Addr": membersAddr.Addr().AsSlice(), "Port": membersAddr.Port(), "Meta": meta, "Incarnation": incarnation,
			"Vsn": []byte{gossip.ProtocolMin, gossip.ProtocolMax, gossip.ProtocolCur, gossip.DelegateMin, gossip.DelegateMax, gossip.DelegateCur},
		})
	}
	return state.Bytes()
}

// announce sends a result of memberState to a server, in one state exchange.
func announce(b *testing.B, server *proctest.Agent, state []byte) {
	conn, err := net.Dial("tcp", server.IP+":8301")
	must(b, err)
	defer conn.Close()
	_, err = conn.Write(state)
	must(b, err)
	_, err = io.Copy(io.Discard, conn)
	must(b, err)
}
