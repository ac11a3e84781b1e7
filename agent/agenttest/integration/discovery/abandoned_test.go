package discovery_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// application stands for a container at its own IP address. It is an agent, so that a test can stop it.
type application struct {
	*agenttest.Agent
	at netip.AddrPort
}

func startApplication(t *testing.T, n int) application {
	a := agenttest.Start(t, agenttest.Address(fmt.Sprint("198.51.100.", n+1)))
	return application{a, netip.MustParseAddrPort(a.ServerAddr())}
}

// as returns the application's registration under a name.
func (a application) as(name, id string) string {
	return fmt.Sprintf(`{"Name": %q, "ID": %q, "Address": %q, "Port": %d, "Check": {"TCP": "%s", "Interval": "2s", "DeregisterCriticalServiceAfter": "1h"}}`,
		name, id, a.at.Addr(), a.at.Port(), a.at)
}

func (a application) crash() {
	time.Sleep(5 * time.Second)
	_ = a.Stop()
	time.Sleep(5 * time.Second)
}

func TestRegistrationRemovesAStoppedInstanceAtItsAddress(t *testing.T) {
	test := func(t *testing.T, c *integration.Balanced) {
		root := "?token=" + integration.ManagementToken
		narrow := "?token=" + integration.Grant(t, c.Leader(), 1, `service "api" { policy = "write" }`)
		for n, step := range []struct {
			token      string
			stops      bool
			returns    bool // the old instance registers again first
			wantStatus int
		}{
			{token: root, wantStatus: 200},
			{token: narrow, stops: true, wantStatus: 200},
			{token: root, stops: true, returns: true, wantStatus: 200},
			{token: root, stops: true, returns: true, wantStatus: 200},
			{token: root, stops: true, wantStatus: 404},
			{token: root, stops: true, wantStatus: 404},
			{token: root, stops: true, wantStatus: 404},
		} {
			app, old := startApplication(t, n), fmt.Sprint("web-", n)
			c.Put(integration.RegisterPath+root, app.as("web", old))
			if time.Sleep(5 * time.Second); step.stops {
				app.crash()
			}
			if step.returns {
				c.Put(integration.RegisterPath+root, app.as("web", old))
			}
			c.Put(integration.RegisterPath+step.token, app.as("api", fmt.Sprint("api-", n)))
			c.Expect("GET /v1/agent/service/"+old+root, "", step.wantStatus, "")
		}
	}
	t.Run("agent", func(t *testing.T) {
		agenttest.Virtual(t, func(t *testing.T) {
			test(t, &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...), T: t})
		})
	})
	t.Run("shared node", func(t *testing.T) { integration.WithSharedNode(t, test, integration.DefaultDeny()...) })
}
