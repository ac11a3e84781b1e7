package agent_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/api"
)

// awaitCause waits for a finding that matches a pattern, written as "CHECK: SUMMARY @HOST".
func awaitCause(t *testing.T, a *agenttest.Agent, pattern string) (d api.Diagnosis) {
	t.Helper()
	agenttest.Eventually(t, a.Name+" finds "+pattern, func() error {
		d = api.Diagnosis{}
		err := a.GetJSON(t.Context(), "/v1/operator/doctor", &d)
		for _, f := range d.Findings {
			if regexp.MustCompile(pattern).MatchString(f.Check + ": " + f.Summary + " @" + f.RunOn) {
				return nil
			}
		}
		time.Sleep(time.Second) // virtual; examinations cost CPU time
		return fmt.Errorf("got %+v, %v", d, err)
	})
	return d
}

const (
	doctorRoot = "11111111-2222-4333-8444-000000000001"
	doctorACLs = `acl { enabled = true default_policy = "deny" tokens { initial_management = "` + doctorRoot + `" agent = "` + doctorRoot + `" dns = "` + doctorRoot + `" } }`
	doctorKey  = `encrypt = "AAAAAAAAAAAAAAAAAAAAAA=="`
)

func TestDoctorNamesAMisconfiguredAgent(t *testing.T) {
	for name, c := range map[string]struct{ hcl, atServer, atAgent string }{
		"key":        {`encrypt = "BBBBBBBBBBBBBBBBBBBBBA=="`, "join: .*keys differ", "join: .*keys differ"},
		"datacenter": {`datacenter = "other"`, "join: Agent new1 .*datacenter names differ", "join: .*datacenter names differ"},
		"name":       {`node_name = "s1"`, "join: .*same node name", "join: .*same node name"},
		"TLS": {fmt.Sprintf(`tls { defaults { verify_outgoing = true ca_file = %q } }`, certstest.NewAuthority(t, "ca").Issue(t, "x").Cert),
			"member: Agent new1 cannot use any server.*TLS settings.* @new1", "network: .*TLS settings"},
		"policy": {`acl { default_policy = "allow" }`, "setting: On new1, acl.default_policy is allow.* @new1", ""},
		"domain": {`domain = "other"`, "setting: .*domain is other", ""},
		"token":  {`acl { tokens { agent = "anonymous" } }`, "token: Agent new1 .*node:write", ""},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				options := []agenttest.Option{agenttest.Token(doctorRoot), agenttest.HCL(doctorACLs), agenttest.HCL(doctorKey)}
				cluster := agenttest.StartCluster(t, 1, 0, options...)
				added := cluster.StartClients("new", 1, append(options, agenttest.HCL(c.hcl))...)[0]
				awaitCause(t, cluster.Servers[0], c.atServer)
				if c.atAgent == "" {
					return
				}
				if d := fmt.Sprint(awaitCause(t, added, c.atAgent)); strings.Contains(d, "s1") || strings.Contains(d, "127.") {
					t.Errorf("a caller without a valid token learns of a host: %s", d)
				}
			})
		})
	}
}

func TestDoctorNamesFollowersThatAreCut(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 3, agenttest.HCL(doctorKey))
		leader, a, b := c.Leader(), c.Followers()[0], c.Followers()[1]
		awaitFindings(t, leader, "")
		c.Net.Part([]string{a.Name}, []string{b.Name})
		for _, examiner := range []*agenttest.Agent{leader, a} {
			d := awaitCause(t, examiner, fmt.Sprintf("network: Traffic between (%s.* and %s|%[2]s.* and %[1]s) fails on server port", a.Name, b.Name))
			if len(d.Unchecked) > 0 {
				t.Errorf("%s misses reports: %+v", examiner.Name, d)
			}
		}
		c.Net.Heal()
		awaitFindings(t, leader, "")
	})
}

func TestDoctorNamesAClone(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		c.StartClients("copy", 1, agenttest.HCL(fmt.Sprintf(`node_name = "c1" node_id = %q`, c.Clients[0].NodeID())))
		awaitCause(t, c.Servers[0], "join: Agent c1 .*same node ID")
	})
}

func TestDoctorNamesBlockedUDP(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(doctorKey))
		c.Net.Packets(1, 0)
		defer c.Net.Heal()
		awaitCause(t, c.Servers[0], "network: Traffic between c1 .*UDP is blocked.* @c1")
	})
}

func TestDoctorNamesFaultsOfAHost(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const token = "11111111-2222-4333-8444-000000000002"
		a := agenttest.Start(t, agenttest.Token(doctorRoot), agenttest.HCL(doctorACLs))
		for range 4 {
			time.Sleep(10 * time.Second)
			if status, _, err := a.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil); status != http.StatusOK {
				t.Fatal(status, err)
			}
		}
		a.Put(t, "/v1/acl/token", `{"AccessorID": "21111111-2222-4333-8444-000000000002", "SecretID": "`+token+`", "ServiceIdentities": [{"ServiceName": "web"}]}`)
		a.Put(t, "/v1/agent/service/register?token="+token, `{"Name": "web"}`)
		awaitFindings(t, a, "")
		a.Put(t, "/v1/acl/token/21111111-2222-4333-8444-000000000002", `{}`)
		awaitCause(t, a, "token: .*service:write.*web")
		a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "two", "Check": {"TTL": "1h"}}`)
		a.Put(t, "/v1/agent/check/fail/service:two?note=broken", "")
		awaitCause(t, a, "service: Service web has 1 of 2 .*broken")
		awaitCause(t, a, "backup: Backups have stopped.* every 10s")
	})
}

func TestExplainedDNSInAnOutage(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, agenttest.Token(doctorRoot), agenttest.HCL(doctorACLs))
		client := c.Clients[0]
		client.Put(t, "/v1/catalog/register", `{"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "db"}}`)
		for _, outage := range []bool{false, true} {
			if outage {
				c.Net.Part([]string{client.Name}, []string{c.Servers[0].Name})
				defer c.Net.Heal()
			}
			for token, records := range map[string]int{doctorRoot: 1, "anonymous": 0} {
				for _, name := range []string{"db.service.consul", "n.node.consul", "10.0.0.1"} {
					var got api.DNSReasons
					err := client.GetJSON(t.Context(), "/v1/agent/why/dns/"+name+"?token="+token, &got)
					if err != nil || len(got.Answers) != records || len(got.Instances) > records || (got.Hidden != "") != (records == 0) || (got.Stale != "") != outage {
						t.Errorf("%s for %s, outage %v: %+v, %v", name, token, outage, got, err)
					}
				}
			}
		}
	})
}

func TestReloadReportsItsEffects(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		ca := filepath.Join(t.TempDir(), "ca.pem")
		replaceCA := func() {
			if err := os.Rename(certstest.NewAuthority(t, "ca").Issue(t, "x").Cert, ca); err != nil {
				t.Fatal(err)
			}
		}
		replaceCA()
		a := agenttest.Start(t, agenttest.HCL(fmt.Sprintf(`service { name = "web" } check { name = "c" ttl = "1h" } tls { defaults { ca_file = %q } }`, ca)))
		a.Put(t, "/v1/agent/service/deregister/web", "")
		a.Put(t, "/v1/agent/check/deregister/c", "")
		replaceCA()
		for _, want := range []string{`^\[checks: 1 .*\(c\) services: 1 .*\(web\) tls: 1 .*ca.pem\)\]$`, `^\[\]$`} {
			if report, err := a.Reread(); err != nil || !regexp.MustCompile(want).MatchString(fmt.Sprint(report.Applied)) {
				t.Errorf("got %v, %v; want %s", report.Applied, err, want)
			}
		}
	})
}
