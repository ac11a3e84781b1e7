package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// registerWithPort registers an instance of web whose port "second" has the given number. Nothing
// listens on its default port, so a call to that port would fail.
func registerWithPort(t *testing.T, a *proctest.Agent, id string, port, weight int) {
	t.Helper()
	err := a.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		ID: id, Name: "web", Address: "127.0.0.1", Weights: &api.AgentWeights{Passing: weight, Warning: 1},
		Ports: api.ServicePorts{{Name: "first", Port: 1, Default: true}, {Name: "second", Port: port}},
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestE2EHAProxyWithANamedPort(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	program, s := findProgram(t, "haproxy"), proctest.NewConfig(t, "")
	agent := startServer(t, s)
	light, heavy := newInstance(t, "light"), newInstance(t, "heavy")
	registerWithPort(t, agent, light.name, light.port, 1)
	registerWithPort(t, agent, heavy.name, heavy.port, 3)
	newInstance(t, "without the port").register(t, agent, 6)
	proxy := startHAProxyFor(t, program, s.Ports.DNS, "_web._tcp.weighted.second.port.consul")
	proxy.reaches(t, weights{"light": 1, "heavy": 3})
}

func TestE2EXDSWithANamedPort(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 1, 0, "")
	agent, address := c.Servers[0], openPort(t, c, "xds")[0]
	c.Start(t)
	wanted, other := startGRPCServer(t), startGRPCServer(t)
	registerWithPort(t, agent, "wanted", wanted.Port, 1)
	if err := agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{ID: "other", Name: "web", Port: other.Port}); err != nil {
		t.Fatal(err)
	}
	expectPorts(t, agent, "web.service.consul.", 1, uint16(other.Port))

	program := grpcExample(t)
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	client := exec.CommandContext(ctx, program, "call", "xds:///web.service.second.port", "-")
	client.Stdin = strings.NewReader("20\n")
	client.Env = append(os.Environ(), fmt.Sprintf(`GRPC_XDS_BOOTSTRAP_CONFIG={"node": {"id": "test", "locality": {}},
		"xds_servers": [{"server_uri": %q, "channel_creds": [{"type": "insecure"}], "server_features": ["xds_v3"]}]}`, address))
	if out, err := client.Output(); err != nil || strings.TrimSpace(string(out)) != wanted.String()+"=20" {
		t.Errorf("the calls went to %q, %v; want all at %v", out, err, wanted)
	}
}
