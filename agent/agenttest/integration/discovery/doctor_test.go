package discovery_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

func TestDoctorNamesFaultsOfOtherAgents(t *testing.T) {
	agenttest.Virtual(t, testDoctorNamesFaultsOfOtherAgents)
}

func testDoctorNamesFaultsOfOtherAgents(t *testing.T) {
	const root, operator = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002"
	acls := agenttest.HCL(fmt.Sprintf(`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q dns = %[1]q } }`, root))
	c := agenttest.StartCluster(t, 3, 1, agenttest.Token(root), acls)
	client := c.Clients[0]
	integration.AwaitFindings(t, client, "")

	clock := new(agenttest.Clock)
	clock.Set(-time.Minute)
	cert := certstest.NewAuthority(t, "ca").Issue(t, "faulty", certstest.Until(time.Now().Add(time.Hour)))
	c.AddClient("faulty", agenttest.Token(root), acls, agenttest.Clocked(clock), agenttest.HCL(fmt.Sprintf(`
		service { name = "shop" port = 80 }
		tls { https { cert_file = %q key_file = %q } }`, cert.Cert, cert.Key)))
	register := func(service, id, status, tag string) {
		client.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "host", "Address": "10.0.0.1",
			"Service": {"Service": %q, "ID": %q, "Tags": [%q]}, "Check": {"Name": %[2]q, "ServiceID": %[2]q, "Status": %[4]q}}`, service, id, tag, status))
	}
	register("it's down", "down", "critical", "blue")
	// Both services have one drained and one critical instance. In "mixed" these are two different
	// instances, and in "up" they are the same one.
	register("mixed", "m1", "critical", "blue")
	register("mixed", "m2", "passing", "green")
	register("up", "u1", "passing", "blue")
	register("up", "u2", "critical", "green")
	for _, service := range []string{"mixed", "up"} {
		client.Put(t, "/v1/traffic/"+service, `{"Weights": [{"Tag": "green", "Weight": 0}]}`)
	}
	d := integration.AwaitFindings(t, client, "", "error service /it's down", "error service /mixed", "error registration faulty/shop",
		"warning certificate faulty/", "warning clock faulty/")
	if got := d.Findings[0].Command; got != `muster why 'it'\''s down'` {
		t.Errorf("the command is %s", got)
	}

	if status, body, _ := client.Do(t.Context(), http.MethodGet, "/v1/operator/doctor?token=anonymous", nil); status != http.StatusForbidden {
		t.Errorf("without a token: %d %s", status, body)
	}
	client.Put(t, "/v1/acl/policy", `{"Name": "p", "Rules": "operator = \"read\" node \"host\" { policy = \"read\" } service \"mixed\" { policy = \"read\" }"}`)
	client.Put(t, "/v1/acl/token", `{"SecretID": "`+operator+`", "Policies": [{"Name": "p"}]}`)
	integration.AwaitFindings(t, client, "?token="+operator, "error service /mixed", "unchecked all")
}

func TestDoctorChecksTheAgentsTokens(t *testing.T) {
	agenttest.Virtual(t, testDoctorChecksTheAgentsTokens)
}

func testDoctorChecksTheAgentsTokens(t *testing.T) {
	const root, unknown = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002"
	a := agenttest.Start(t, agenttest.Token(root), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }`, root)))
	integration.AwaitFindings(t, a, "", "warning token "+a.Name+"/")
	a.Put(t, "/v1/agent/token/dns", `{"Token": "`+unknown+`"}`)
	integration.AwaitFindings(t, a, "", "error token "+a.Name+"/")
	a.Put(t, "/v1/agent/token/dns", `{"Token": "`+root+`"}`)
	integration.AwaitFindings(t, a, "")
}

func TestDoctorNamesANearlyFullStore(t *testing.T) {
	agenttest.Virtual(t, testDoctorNamesANearlyFullStore)
}

func testDoctorNamesANearlyFullStore(t *testing.T) {
	a := agenttest.Start(t, agenttest.Etcd(), agenttest.HCL(`etcd { quota_bytes = 100000 }`))
	a.PostEtcd(t, "/v3/kv/put", `{"key": "YQ=="}`)
	integration.AwaitFindings(t, a, "")
	a.PostEtcd(t, "/v3/kv/put", `{"key": "Yg==", "value": "`+strings.Repeat("AAAA", 31000)+`"}`) // 93,000 bytes
	integration.AwaitFindings(t, a, "", "warning quota /")
}

func TestDoctorWithoutLeader(t *testing.T) { agenttest.Virtual(t, testDoctorWithoutLeader) }

func testDoctorWithoutLeader(t *testing.T) {
	const root, recovery = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002"
	c := agenttest.StartCluster(t, 2, 1, agenttest.Token(root), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q dns = %[1]q agent_recovery = %q } }`, root, recovery)))
	client, left, gone := c.Clients[0], c.Leader(), c.Followers()[0]
	integration.AwaitFindings(t, client, "", "warning quorum /")
	if status, body, _ := client.Do(t.Context(), http.MethodGet, "/v1/operator/doctor?token=anonymous", nil); status != http.StatusForbidden {
		t.Errorf("without a token: %d %s", status, body)
	}

	if err := gone.Stop(); err != nil {
		t.Fatal(err)
	}
	failed := "warning member " + gone.Name + "/"
	d := integration.AwaitFindings(t, client, "", "error quorum /", "error server "+gone.Name+"/", failed, "unchecked service")
	if !strings.Contains(d.Findings[0].Summary, gone.Name) {
		t.Errorf("the quorum finding does not name %s: %s", gone.Name, d.Findings[0].Summary)
	}

	if err := left.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{"uncached", "anonymous"} {
		integration.AwaitFindings(t, client, "?token="+token, "error quorum /", "error network /", "unchecked all")
	}

	// After a restart, a server cannot validate tokens until there is a leader.
	left.Rerun()
	integration.AwaitFindings(t, left, "", "error quorum /", "error network /", "unchecked all")
	agenttest.Eventually(t, "the recovery token works", func() error {
		if err := left.GetJSON(t.Context(), "/v1/operator/doctor?token="+recovery, &d); err != nil || len(d.Findings) < 2 || d.Findings[1].Check != "server" {
			return fmt.Errorf("got %+v, %v", d, err)
		}
		return nil
	})
}

func TestDoctorNamesASilentAgent(t *testing.T) { agenttest.Virtual(t, testDoctorNamesASilentAgent) }

func testDoctorNamesASilentAgent(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 2, agenttest.HCL(`gossip_lan { probe_interval = "1h" }`))
	asked, silent := c.Clients[0], c.Clients[1]
	integration.AwaitFindings(t, asked, "", "warning quorum /")
	c.Net.Part([]string{silent.Name}, []string{c.Servers[0].Name})
	defer c.Net.Heal()
	d := integration.AwaitFindings(t, asked, "", "warning quorum /", "warning network "+silent.Name+"/", "unchecked agent")
	if !strings.Contains(d.Findings[1].Summary, silent.Name) {
		t.Errorf("%s is not named: %s", silent.Name, d.Findings[1].Summary)
	}
}

func TestDoctorIgnoresSettingsThatNeedARestart(t *testing.T) {
	agenttest.Virtual(t, testDoctorIgnoresSettingsThatNeedARestart)
}

func testDoctorIgnoresSettingsThatNeedARestart(t *testing.T) {
	a := agenttest.Start(t)
	integration.Reload(t, a, `node_name = "other" addresses { http = "0.0.0.0" }`)
	integration.AwaitFindings(t, a, "")
}

func TestDoctorWithoutServers(t *testing.T) { agenttest.Virtual(t, testDoctorWithoutServers) }

func testDoctorWithoutServers(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	server, client := c.Servers[0], c.Clients[0]
	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	integration.AwaitFindings(t, client, "", "error quorum "+client.Name+"/", "warning member "+server.Name+"/", "unchecked all")
}

func TestDoctorInAnotherDatacenter(t *testing.T) { agenttest.Virtual(t, testDoctorInAnotherDatacenter) }

func testDoctorInAnotherDatacenter(t *testing.T) {
	f := agenttest.StartFederation(t, 2, 1, 0)
	if d := integration.AwaitFindings(t, f[0].Servers[0], "?dc=dc2", "warning quorum /"); d.Datacenter != "dc2" {
		t.Errorf("examined %s", d.Datacenter)
	}
}
