package client_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/client"
)

// balancerAt returns a balancer that uses an agent in virtual time. The test fails if it leaves a goroutine.
func balancerAt(t *testing.T, a *agenttest.Agent, config consul.Config) *client.Balancer {
	config.Address, config.HttpClient = a.HTTP, a.Client()
	b := must(client.New(&config)).Balancer(client.BalancerOptions{})
	t.Cleanup(b.Close)
	return b
}

func awaitPick(t *testing.T, b *client.Balancer, want string, wantErr error, service string, tags ...string) {
	t.Helper()
	agenttest.Eventually(t, "the balancer picks "+want, func() error {
		for range 50 {
			if got, err := b.Pick(t.Context(), service, tags...); !errors.Is(err, wantErr) || err == nil && got.String() != want {
				return fmt.Errorf("got %v, %v, want the error %v", got, err, wantErr)
			}
		}
		return nil
	})
}

func TestBalancerFollowsTheAgentsDecisions(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t, agenttest.HCL(`locality { region = "r" zone = "near" }`))
		register := func(id int, zone, status string) {
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "app-%d", "Address": "192.0.2.%[1]d",
				"Service": {"Service": "web", "Port": 80, "Tags": ["all", %[2]q], "Locality": {"Region": "r", "Zone": %[2]q}, "Weights": {"Passing": 1}},
				"Check": {"Name": "up", "ServiceID": "web", "Status": %q}}`, id, zone, status))
		}
		b := balancerAt(t, a, consul.Config{})
		awaitPick(t, b, "", client.ErrNoInstances, "web")
		register(1, "near", "passing")
		register(2, "far", "passing")
		awaitPick(t, b, "192.0.2.2:80", nil, "web", "all", "far")
		a.Put(t, "/v1/traffic/web", `{"PreferZone": true}`)
		awaitPick(t, b, "192.0.2.1:80", nil, "web")
		register(1, "near", "warning") // its warning weight is 0
		awaitPick(t, b, "192.0.2.2:80", nil, "web")
		register(2, "far", "critical")
		awaitPick(t, b, "192.0.2.1:80", nil, "web")
		register(1, "near", "critical")
		awaitPick(t, b, "", client.ErrNoInstances, "web")
		a.Put(t, "/v1/traffic/web", `{"MinHealthyPercent": 50, "Weights": [{"Node": "app-1", "Weight": 0}]}`)
		awaitPick(t, b, "192.0.2.2:80", nil, "web")
	})
}

func TestBalancerReportsDenials(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const management, secret = "11111111-2222-4333-8444-000000000000", "11111111-2222-4333-8444-000000000001"
		a := agenttest.Start(t, agenttest.Token(management), agenttest.HCL(fmt.Sprintf(
			`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, management)))
		admin := must(consul.NewClient(&consul.Config{Address: a.HTTP, HttpClient: a.Client(), Token: management}))
		a.Put(t, "/v1/catalog/register", `{"Node": "app-1", "Address": "192.0.2.1", "Service": {"Service": "web", "Port": 80}}`)
		awaitPick(t, balancerAt(t, a, consul.Config{}), "", client.ErrDenied, "web")

		b := balancerAt(t, a, consul.Config{Token: secret})
		awaitPick(t, b, "", client.ErrDenied, "web")
		_, _, err := admin.ACL().TokenCreate(&consul.ACLToken{AccessorID: secret, SecretID: secret, ServiceIdentities: []*consul.ACLServiceIdentity{{ServiceName: "app"}}}, nil)
		expect(t, err, nil)
		awaitPick(t, b, "192.0.2.1:80", nil, "web")
		awaitPick(t, b, "", client.ErrNoInstances, "db")
		must(admin.ACL().TokenDelete(secret, nil))
		awaitPick(t, b, "", client.ErrDenied, "web")
	})
}

func TestBalancerFollowsARotatedToken(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const management = "11111111-2222-4333-8444-000000000000"
		a := agenttest.Start(t, agenttest.Token(management), agenttest.HCL(fmt.Sprintf(
			`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, management)))
		acl := must(consul.NewClient(&consul.Config{Address: a.HTTP, HttpClient: a.Client(), Token: management})).ACL()
		file := filepath.Join(t.TempDir(), "token")
		issue := func() *consul.ACLToken {
			token, _, err := acl.TokenCreate(&consul.ACLToken{ServiceIdentities: []*consul.ACLServiceIdentity{{ServiceName: "app"}}}, nil)
			expect(t, err, nil)
			expect(t, os.WriteFile(file, []byte(token.SecretID), 0o600), nil)
			return token
		}
		register := func(port int) {
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "app-1", "Address": "192.0.2.1", "Service": {"Service": "web", "Port": %d}}`, port))
		}
		register(80)
		token := issue()
		b := balancerAt(t, a, consul.Config{TokenFile: file})
		awaitPick(t, b, "192.0.2.1:80", nil, "web")
		for i, revoke := range []func(*consul.ACLToken){
			func(old *consul.ACLToken) { must(acl.TokenDelete(old.AccessorID, nil)) },
			func(old *consul.ACLToken) {
				old.ServiceIdentities = nil
				_, _, err := acl.TokenUpdate(old, nil)
				expect(t, err, nil)
			},
		} {
			time.Sleep(time.Second) // the query blocks with the old token
			old := token
			token = issue()
			revoke(old)
			register(81 + i)
			for range 300 {
				_, err := b.Pick(t.Context(), "web")
				expect(t, err, nil)
				time.Sleep(10 * time.Millisecond)
			}
			awaitPick(t, b, fmt.Sprint("192.0.2.1:", 81+i), nil, "web")
		}
		// If the file gets an invalid token, the balancer keeps using the token that works.
		expect(t, os.WriteFile(file, []byte(token.SecretID[:8]), 0o600), nil)
		register(83)
		awaitPick(t, b, "192.0.2.1:83", nil, "web")

		must(acl.TokenDelete(token.AccessorID, nil))
		awaitPick(t, b, "", client.ErrDenied, "web")
		issue()
		awaitPick(t, b, "192.0.2.1:83", nil, "web")
	})
}

func TestBalancerAddresses(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		f := agenttest.StartFederation(t, 2, 1, 0, agenttest.HCL(`translate_wan_addrs = true`))
		local, remote := balancerAt(t, f[1].Servers[0], consul.Config{}), balancerAt(t, f[0].Servers[0], consul.Config{Datacenter: "dc2"})
		for i, c := range []struct{ fields, local, remote string }{
			{`"Port": 80`, "192.0.2.1:80", "198.51.100.1:80"},
			{`"Address": "2001:db8::1", "Port": 80`, "[2001:db8::1]:80", "[2001:db8::1]:80"},
			{`"Address": "app.example"`, "app.example:0", "app.example:0"},
			{`"Address": "app.example", "Port": 80, "TaggedAddresses": {"lan_ipv4": {"Address": "192.0.2.2"}}`, "192.0.2.2:80", "192.0.2.2:80"},
			{`"Address": "192.0.2.3", "Port": 80, "TaggedAddresses": {"wan": {"Address": "198.51.100.3", "Port": 81}}`, "192.0.2.3:80", "198.51.100.3:81"},
		} {
			service := fmt.Sprint("web-", i)
			f[1].Servers[0].Put(t, "/v1/catalog/register", fmt.Sprintf(
				`{"Node": "app-1", "Address": "192.0.2.1", "TaggedAddresses": {"wan": "198.51.100.1"}, "Service": {"Service": %q, %s}}`, service, c.fields))
			awaitPick(t, local, c.local, nil, service)
			awaitPick(t, remote, c.remote, nil, service)
		}
		// A datacenter in the host name overrides the client's datacenter. The instance there has
		// no port, so the balancer reports that instead of dialing.
		b := balancerAt(t, f[0].Servers[0], consul.Config{Datacenter: "dc1"})
		if _, err := b.DialContext(t.Context(), "tcp", "web-2.service.dc2.consul"); !strings.Contains(fmt.Sprint(err), "has no port") {
			t.Errorf("got %v", err)
		}
	})
}
