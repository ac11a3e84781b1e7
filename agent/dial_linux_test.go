package agent

import (
	"net"
	"net/netip"
	"testing"
)

func TestDialFromBindAddress(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for bind, want := range map[string]string{"127.1.2.3": "127.1.2.3", "0.0.0.0": "127.0.0.1", "::1": "127.0.0.1", "192.0.2.1": "127.0.0.1"} {
		conn, err := dialFrom(netip.MustParseAddr(bind))(t.Context(), listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if got := conn.LocalAddr().(*net.TCPAddr).IP.String(); got != want {
			t.Errorf("bound to %s: the source address is %s, want %s", bind, got, want)
		}
		_ = conn.Close()
	}
}
