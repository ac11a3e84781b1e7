package agent

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/telemetry"
	"github.com/muster-sd/muster/agent/transport/listen"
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
		name: "etcd", maxConns: func() int { return 4096 }, memory: p.budget.Clients(), files: listen.NewFileBudget(0),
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

func TestPortsShareTheOpenFiles(t *testing.T) {
	// The budget has 48 descriptors. One address connects to each port until the port refuses it.
	for _, c := range []struct {
		server bool
		want   string // the open connections of xDS, etcd and ZooKeeper after each port's turn
	}{
		{true, "[48 0 0] [24 24 0] [8 8 32]"},
		{false, "[48 0 0] [16 16 0] [5 5 16]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			metrics, err := telemetry.New(telemetry.Config{})
			if err != nil {
				t.Fatal(err)
			}
			p := &process{config: &config.Config{Server: c.server, MemoryBytes: 128 << 20}, files: listen.NewFileBudget(64)}
			p.telemetry, p.logger, p.reload = metrics, slog.New(slog.DiscardHandler), new(reloader)
			p.reload.running.Store(p.config)
			p.openBudget()
			ports, err := openClientPorts(p, new(certs.Store), new(listen.Sockets))
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, port := range []*clientPort{ports.xds, ports.etcd, ports.zookeeper} {
				for range 99 {
					client, _ := net.Pipe()
					if conn := port.admit(connFrom{client, 1}); conn != nil {
						go func() { // like a front end, which closes a connection after a read error
							conn.Read(make([]byte, 1))
							conn.Close()
						}()
						defer conn.Close()
					}
				}
				synctest.Wait()
				got = append(got, fmt.Sprint([]int64{ports.xds.connections.Load(), ports.etcd.connections.Load(), ports.zookeeper.connections.Load()}))
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("server = %t: got %s, want %s", c.server, got, c.want)
			}
		})
	}
}
