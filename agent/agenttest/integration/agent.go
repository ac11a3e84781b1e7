package integration

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/api/apitype"
)

// AgentOptions returns the options for agent.New, with listeners on ephemeral ports.
func AgentOptions(t *testing.T, hcl string) agent.Options {
	t.Helper()
	cfg, err := config.Load(config.Sources{Dev: !strings.Contains(hcl, "data_dir"), HCL: []string{`node_name = "n1"`, `bind_addr = "127.0.0.1"`, hcl}})
	if err != nil {
		t.Fatal(err)
	}
	stream := func(address string) net.Listener {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	l := listen.Sockets{HTTP: []net.Listener{stream("127.0.0.1:0")}, Server: stream("127.0.0.1:0"), DNSStreams: []net.Listener{stream("127.0.0.1:0")}}
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = packets.Close() })
	l.DNSPackets = []net.PacketConn{packets}
	return agent.Options{
		Config: cfg, Logger: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar), Listeners: l, Inherited: new(listen.Inherited),
		Reload: func() (*config.Config, error) { return cfg, nil }, Started: func() {}, StalledLogs: func() []string { return nil },
		Hooks: agent.Hooks{GossipAddr: netip.MustParseAddrPort("127.0.0.1:0")},
	}
}

// AwaitFindings waits until the agent's /v1/operator/doctor endpoint reports exactly the wanted
// findings, and returns that diagnosis. Each finding is written as "SEVERITY CHECK NODE/SERVICE" or
// "unchecked CHECK".
func AwaitFindings(t *testing.T, a *agenttest.Agent, query string, want ...string) (d apitype.Diagnosis) {
	t.Helper()
	agenttest.Eventually(t, "the findings at "+a.Name, func() error {
		d = apitype.Diagnosis{}
		if err := a.GetJSON(t.Context(), "/v1/operator/doctor"+query, &d); err != nil {
			return err
		}
		var got []string
		for _, f := range d.Findings {
			if got = append(got, fmt.Sprintf("%s %s %s/%s", f.Severity, f.Check, f.Node, f.Service)); f.Fix == "" || f.Command == "" {
				t.Fatalf("no remedy: %+v", f)
			}
			if f.Kind == "" {
				t.Fatalf("no kind: %+v", f)
			}
		}
		for _, u := range d.Unchecked {
			got = append(got, "unchecked "+u.Check)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q in %+v", got, want, d)
		}
		return nil
	})
	return d
}

// ClientOptions returns the options for agent.New that create a client agent named host1.
func ClientOptions(t *testing.T, dataDir string, log *agenttest.Buffer, hcl string) agent.Options {
	t.Helper()
	o := AgentOptions(t, fmt.Sprintf("node_name = \"host1\"\ndata_dir = %q\nretry_interval = \"50ms\"\n%s", dataDir, hcl))
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	return o
}

// RunClient runs an agent without waiting for it to find a cluster, and returns its HTTP URL.
func RunClient(t *testing.T, o agent.Options) (url string, stop func()) {
	t.Helper()
	a, err := agent.New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return "http://" + o.Listeners.HTTP[0].Addr().String(), stop
}

// AwaitLog waits until the log contains the text.
func AwaitLog(t *testing.T, log *agenttest.Buffer, text string) {
	t.Helper()
	poll, timeout := time.Tick(10*time.Millisecond), time.After(time.Minute)
	for !strings.Contains(log.String(), text) {
		select {
		case <-poll:
		case <-timeout:
			t.Fatalf("the log does not contain %q:\n%s", text, log.String())
		}
	}
}

// ClosedAddress returns an address without a listener.
func ClosedAddress(t *testing.T) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", agenttest.Ports(t, 1)[0])
}

// Reload reloads an agent with additional configuration.
func Reload(t *testing.T, a *agenttest.Agent, hcl string) {
	t.Helper()
	c, err := a.Load(hcl)
	if err == nil {
		_, err = a.Reload(c)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Stats returns the statistics of /v1/agent/self.
func Stats(t *testing.T, a *agenttest.Agent) map[string]map[string]string {
	t.Helper()
	var self struct{ Stats map[string]map[string]string }
	if err := a.GetJSON(t.Context(), "/v1/agent/self", &self); err != nil {
		t.Fatal(err)
	}
	return self.Stats
}
