package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// followCanaryInCatalog tests a canary with Traefik's catalog provider, without a helper script.
func followCanaryInCatalog(t *testing.T, c *proctest.Config) {
	program, agent := findProgram(t, "traefik"), startRecipeServer(t, c)
	canary := &api.AgentServiceRegistration{Name: "web", ID: "canary", Port: newInstance(t, "canary").port, Tags: []string{"canary"}}
	if err := agent.Client.Agent().ServiceRegister(canary); err != nil {
		t.Fatal(err)
	}
	stable := &stableGroup{agent: agent}
	stable.start = func() int { return newInstance(t, fmt.Sprint("stable-", stable.size+1)).port }
	stable.scale(t, 3)

	address := startTraefik(t, program, agent)
	client := &http.Client{Timeout: settleLimit}
	t.Cleanup(client.CloseIdleConnections)
	var reachedNewest atomic.Bool
	send := func(n int) (toCanary int, err error) {
		for range n {
			switch name, err := askHost(t.Context(), client, address, "web.example.com"); {
			case name == "canary":
				toCanary++
			case name == "stable-20":
				reachedNewest.Store(true)
			case !strings.HasPrefix(name, "stable-"):
				return 0, fmt.Errorf("got %q, %v", name, err)
			}
		}
		return toCanary, nil
	}
	eventually(t, settleLimit, "the proxy answers", func(context.Context) error {
		_, err := send(1)
		return err
	})
	load := startCanaryLoad(t, send)

	setTraffic(t, agent, "-tag=canary -percent=5 -weight-tag=traefik.http.services.web.loadbalancer.server.weight=")
	load.reach(t, 5)
	stable.scale(t, 20)
	eventually(t, settleLimit, "the proxy uses the new instances", func(context.Context) error {
		if !reachedNewest.Load() {
			return fmt.Errorf("instance %d has had no request", stable.size)
		}
		return nil
	})
	load.reach(t, 5)
	for _, percent := range []float64{50, 0} {
		setTraffic(t, agent, fmt.Sprint("-tag=canary -percent=", percent))
		load.reach(t, percent)
	}
}
