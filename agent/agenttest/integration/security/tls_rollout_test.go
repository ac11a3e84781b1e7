package security_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestTLSComesToARunningCluster migrates a cluster under load to mandatory TLS, one agent and one
// step at a time. No request may fail.
func TestTLSComesToARunningCluster(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testTLSComesToARunningCluster)
}

func testTLSComesToARunningCluster(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	ca := certstest.NewAuthority(t, "ca")
	files := map[string]string{}
	var targets []agenttest.Target
	issue := func() {
		for _, a := range c.Agents() {
			name := "client.dc1.consul"
			if strings.HasPrefix(a.Name, "s") {
				name = "server.dc1.consul"
			}
			own := ca.Issue(t, name)
			files[a.Name] = fmt.Sprintf("ca_file = %q, cert_file = %q, key_file = %q\n", ca.Cert, own.Cert, own.Key)
		}
	}
	issue()
	for _, a := range c.Agents() {
		targets = append(targets, a.Target())
	}
	load := agenttest.StartLoad("tls", 1, 2, targets)
	load.Calm()
	step := func(settings string) {
		t.Helper()
		for _, a := range c.Agents() {
			next, err := a.Load(`ports { server = 8300 }`, `tls { defaults { `+files[a.Name]+` }`+"\n"+`internal_rpc { `+settings+` } }`)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := a.Reload(next); err != nil {
				t.Fatal(err)
			}
			before := load.Answered(a.Name)
			c.Eventually("clients are served by "+a.Name, func() error {
				if n := load.Answered(a.Name) - before; n < 5 {
					return fmt.Errorf("%d requests were answered", n)
				}
				return nil
			})
		}
	}
	step(``)
	step(`verify_outgoing = true, verify_server_hostname = true`)
	c.Eventually("all connections are by TLS", func() error {
		if clear := c.Net.InClear(); len(clear) > 0 {
			return fmt.Errorf("not those of %q", clear)
		}
		return nil
	})
	const all = `verify_outgoing = true, verify_server_hostname = true, verify_incoming = true`
	step(all)
	issue() // certificates are renewed the same way
	step(all)
	load.Stop()
	for _, f := range load.Failures() {
		t.Errorf("after %v at %s: %s", f.At.Round(time.Millisecond), f.Agent, f.Text)
	}
	if err := load.Finish(); err != nil {
		t.Error(err)
	}
}
