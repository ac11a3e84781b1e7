package discovery_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

const probeAll = `check_probe_cidrs = ["10.0.0.0/8"]`

// startPod starts a stand-in for an application at another IP address, and returns the registration
// for it. The stand-in is an agent with its own cluster, so that a test can stop it.
func startPod(t *testing.T) (pod *agenttest.Agent, registration string) {
	pod = agenttest.Start(t, agenttest.Address("10.0.0.9"))
	return pod, integration.WebInstance(1, fmt.Sprintf(`"TCP": %q, "Interval": "1h", "Timeout": "1s"`, pod.ServerAddr()))
}

// registerPod registers the pod, and waits for its check to pass. The wait is needed because
// members of a shared node stagger the first runs of checks.
func registerPod(t *testing.T, c *integration.Balanced, registration string) {
	c.Put(integration.RegisterPath, registration)
	c.Eventually("the pod passes", func() error {
		var passing []struct{}
		err := c.Leader().GetJSON(t.Context(), "/v1/health/service/web?passing", &passing)
		return integration.Check(len(passing) == 1, "got %d instances (%v)", len(passing), err)
	})
	time.Sleep(time.Second) // the probes begin
}

func reloadAll(t *testing.T, agents []*agenttest.Agent, hcl string) {
	t.Helper()
	for _, a := range agents {
		cfg, err := a.Load(hcl)
		if err == nil {
			_, err = a.Reload(cfg)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestSharedChecksProbeTheirPorts(t *testing.T) {
	for name, c := range map[string]struct {
		reload    string
		afterStop int // the number of instances
	}{
		"in the networks":       {probeAll, 0},
		"outside them":          {`check_probe_cidrs = ["10.1.0.0/16"]`, 1},
		"by default":            {``, 1},
		"denied since its pass": {probeAll + ` shared_node_check_cidrs = ["10.1.0.0/16"]`, 1},
	} {
		t.Run(name, func(t *testing.T) {
			integration.WithSharedNode(t, func(t *testing.T, cluster *integration.Balanced) {
				pod, registration := startPod(t)
				registerPod(t, cluster, registration)
				reloadAll(t, cluster.Servers, c.reload)
				cluster.KeepsResolving(1, 2*time.Second)
				cluster.StopAgent(pod)
				time.Sleep(time.Second)
				cluster.Resolves(c.afterStop)
			})
		})
	}
}

// The member that runs the check loses its route to the pod. The others still reach it, so the instance stays.
func TestSilentProbesNeedConfirmation(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		pod, registration := startPod(t)
		registerPod(t, c, registration)
		for _, s := range c.Servers {
			c.Net.Part([]string{s.Name}, []string{pod.Name})
			c.KeepsResolving(1, 10*time.Second)
			c.Net.Heal()
		}
		c.Net.Part([]string{"s1", "s2", "s3"}, []string{pod.Name})
		time.Sleep(5 * time.Second)
		c.Resolves(0)
		c.Net.Heal()
		time.Sleep(time.Second)
		c.Resolves(1)
	}, agenttest.HCL(probeAll))
}
