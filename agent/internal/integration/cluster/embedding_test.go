package cluster_test

import (
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	consul "github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/config"
)

// TestEmbeddedAgent uses only names that the first release exported.
func TestEmbeddedAgent(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const anyPort = "127.0.0.1:0"
	listen := func() net.Listener {
		l, err := net.Listen("tcp", anyPort)
		check(err)
		return l
	}
	packets, err := net.ListenPacket("udp", anyPort)
	check(err)
	cfg, err := config.Load(config.Sources{Dev: true, HCL: []string{`node_name = "embedded"`}})
	check(err)
	path := filepath.Join(t.TempDir(), "agent.log")
	file, err := agent.OpenLogFile(agent.LogFileConfig{Path: path})
	check(err)
	a, err := agent.New(agent.Options{
		Config: cfg,
		Logger: agent.NewLogger(agent.Tee(file, io.Discard), agent.LevelTrace, false),
		Listeners: agent.Listeners{
			HTTP: []net.Listener{listen()}, DNSPackets: []net.PacketConn{packets}, DNSStreams: []net.Listener{listen()}, Server: listen(),
		},
		Network: agent.Network{GossipAddr: netip.MustParseAddrPort(anyPort)},
	})
	check(err)
	stopped := make(chan error, 1)
	go func() { stopped <- a.Run(t.Context()) }()

	client, err := consul.NewClient(&consul.Config{Address: a.HTTPAddrs()[0].String()})
	check(err)
	_, err = client.Catalog().Register(&consul.CatalogRegistration{Node: "db", Address: "192.0.2.1"}, nil)
	check(err)
	reply, err := dns.Exchange(new(dns.Msg).SetQuestion("db.node.consul.", dns.TypeA), a.DNSAddrs()[0].String())
	check(err)
	if !strings.Contains(reply.String(), "192.0.2.1") {
		t.Errorf("DNS does not return the registered node:\n%s", reply)
	}

	check(a.Leave(t.Context()))
	check(<-stopped)
	check(file.Close())
	log, err := os.ReadFile(path)
	check(err)
	if !strings.Contains(string(log), agent.PhraseRunning) {
		t.Errorf("the log file lacks %q:\n%s", agent.PhraseRunning, log)
	}
}
