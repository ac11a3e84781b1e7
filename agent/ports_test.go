package agent

import (
	"log/slog"
	"net"
	"testing"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/telemetry"
)

type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

func TestOneAddressCannotFillAPort(t *testing.T) {
	p := &process{config: &config.Config{MemoryBytes: 128 << 20}}
	p.openBudget()
	metrics, err := telemetry.New(telemetry.Config{})
	if err != nil {
		t.Fatal(err)
	}
	port := &clientPort{
		name: "etcd", maxConns: func() int { return 4096 }, count: p.countConnection,
		telemetry: metrics, logger: slog.New(slog.DiscardHandler),
	}
	for host, want := range []int{1024, fewConnections, fewConnections} {
		got := 0
		for port.admit(connFrom{host: byte(host)}) != nil {
			got++
		}
		if got != want {
			t.Errorf("host %d opened %d connections, want %d", host, got, want)
		}
	}
}
