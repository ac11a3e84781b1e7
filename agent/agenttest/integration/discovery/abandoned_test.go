package discovery_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// application is an HTTP server that can be stopped once its check has run.
type application struct {
	at     netip.AddrPort
	server atomic.Pointer[http.Server]
}

func startApplication(t *testing.T, host string) *application {
	app := new(application)
	url := agenttest.ServeHTTP(t, host, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		app.server.Store(r.Context().Value(http.ServerContextKey).(*http.Server))
	}))
	app.at = netip.MustParseAddrPort(strings.TrimPrefix(url, "http://"))
	return app
}

// as returns the application's registration under a name.
func (a *application) as(name, id string) string {
	return fmt.Sprintf(`{"Name": %q, "ID": %q, "Address": %q, "Port": %d, "Check": {"HTTP": "http://%s/", "Interval": "2s"}}`,
		name, id, a.at.Addr(), a.at.Port(), a.at)
}

func (a *application) crash() {
	time.Sleep(5 * time.Second)
	a.server.Load().Close()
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
			app, old := startApplication(t, fmt.Sprint("app-", n)), fmt.Sprint("web-", n)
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
