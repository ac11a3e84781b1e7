package discovery_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestSharedChecksWithExpectations(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		target := c.DeployHTTP(1, `, "ExpectStatus": [200, 404]`)
		target.Status.Store(http.StatusNotFound)
		c.KeepsResolving(1, 3*time.Second)
		target.Status.Store(http.StatusAccepted)
		time.Sleep(3 * time.Second)
		c.Resolves(0)
		c.Expect("GET /v1/health/checks/web", "", 200, "(expected status 200 or 404)")
		c.Expect("PUT "+integration.RegisterPath, integration.WebInstance(2, `"HTTP": "http://192.0.2.1", "Interval": "1s", "expect_body": "a**"`), 400, "at character 2")
		c.Expect("PUT "+integration.RegisterPath, integration.WebInstance(2, `"TTL": "1h", "expect_status": [200]`), 400, "requires an HTTP check")
	})
}

func TestEmbeddedCheckBelongsToItsRegistration(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		a.Put(t, integration.RegisterPath, `{"Name": "db"}`)
		for _, field := range []string{`"ServiceID": "web"`, `"ServiceID": "db"`, `"service_id": "db"`} {
			a.Put(t, integration.RegisterPath, `{"Name": "web", "Check": {"TTL": "1h", `+field+`}}`)
			if _, checks, err := a.Do(t.Context(), "GET", "/v1/agent/checks", nil); !strings.Contains(checks, `"web"`) || strings.Contains(checks, `"db"`) {
				t.Errorf("%s: got %s, %v", field, checks, err)
			}
		}
	})
}

func TestWarningAboutAMethodInLowerCase(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		var log agenttest.Buffer
		a := agenttest.Start(t, agenttest.Log(&log))
		for method, warns := range map[string]bool{"get": true, "GET": false} {
			check := `{"Name": "c", "HTTP": "no URL", "Interval": "1h", "Method": "` + method + `"}`
			for kind, body := range map[string]string{"check": check, "service": `{"Name": "web", "Check": ` + check + `}`} {
				log.Reset()
				a.Put(t, "/v1/agent/"+kind+"/register", body)
				if strings.Contains(log.String(), "is not in upper case") != warns {
					t.Errorf("a %s with the method %s logs %q", kind, method, log.String())
				}
			}
		}
	})
}
