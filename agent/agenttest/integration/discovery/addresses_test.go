package discovery_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestAddressesAreTrimmed(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		var log agenttest.Buffer
		client := c.AddClient("host", agenttest.Log(&log), agenttest.HCL(`
			tagged_addresses { vpn = "192.0.2.9 " }
			service { name = "web" id = "file" address = " 192.0.2.1" tagged_addresses { wan_ipv4 { address = "192.0.2.9 " } } }`))
		const tagged = `"TaggedAddresses": {"wan_ipv4": {"Address": "192.0.2.9 "}}`
		const node = `"Address": "192.0.2.9 ", "TaggedAddresses": {"wan": " 192.0.2.9"}`
		client.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "agent", "Address": "192.0.2.2 ", `+tagged+`}`)
		c.Put("/v1/agent/service/register", `{"Name": "web", "ID": "shared", "Address": "192.0.2.3\n", `+tagged+`}`)
		c.Put("/v1/catalog/register", `{"Node": "a", `+node+`, "Service": {"Service": "web", "Address": "192.0.2.4 ", `+tagged+`}}`)
		c.Put("/v1/txn", `[{"Node": {"Verb": "set", "Node": {"Node": "b", `+node+`}}},
			{"Service": {"Verb": "set", "Node": "b", "Service": {"Service": "web", "Address": "192.0.2.5 ", `+tagged+`}}}]`)
		for i := 1; i <= 5; i++ {
			integration.ExpectBody(t, client, "/v1/catalog/service/web", fmt.Sprintf(`"192.0.2.%d"`, i))
		}
		time.Sleep(5 * time.Minute) // several full syncs
		for _, path := range []string{"/v1/catalog/service/web", "/v1/agent/services"} {
			if _, body, _ := client.Do(t.Context(), http.MethodGet, path, nil); strings.Contains(body, `.9 "`) || strings.Contains(body, `" 192`) {
				t.Errorf("%s has white space in an address: %s", path, body)
			}
		}
		if strings.Contains(log.String(), "Others changed") {
			t.Errorf("the agent and the servers disagree:\n%s", log.String())
		}
	})
}

func TestInvalidAddressesAreExplained(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		for _, id := range []string{"1", "2"} {
			a.Put(t, "/v1/agent/service/register", `{"Name": "port", "ID": "`+id+`", "Address": "192.0.2.5:8080"}`)
		}
		a.Put(t, "/v1/catalog/register", `{"Node": "z1", "Address": "https://db.example", "Service": {"Service": "scheme"}}`)
		a.Put(t, "/v1/catalog/register", `{"Node": "z1", "Address": "https://db.example", "Service": {"Service": "valid", "Address": "192.0.2.6"}}`)
		a.Put(t, "/v1/catalog/register", `{"Node": "z2", "Address": "192.0.2.7", "Service": {"Service": "tagged", "TaggedAddresses": {"wan": {"Address": "[::1]"}}}}`)
		d := integration.AwaitFindings(t, a, "", "warning registration "+a.Name+"/port", "warning registration z1/scheme", "warning registration z2/tagged")
		for i, want := range []string{
			`its address "192.0.2.5:8080" must not include a port`,
			`its node's address "https://db.example" must not include a scheme`,
			`its tagged address "wan" = "[::1]" must not be in brackets`,
		} {
			var why struct {
				Instances []struct {
					Warnings []string
					DNS      struct{ Remark string }
				}
			}
			if err := a.GetJSON(t.Context(), "/v1/catalog/why/"+d.Findings[i].Service, &why); err != nil {
				t.Fatal(err)
			}
			if in := why.Instances[0]; len(in.Warnings) != 1 || !strings.HasPrefix(in.Warnings[0], want) || in.DNS.Remark != "" {
				t.Errorf("why: got %+v, want only %s", in, want)
			}
			if got := d.Findings[i].Summary; !strings.Contains(got, want) {
				t.Errorf("doctor: got %s, want %s", got, want)
			}
		}
		if notes := fmt.Sprint(d.Notes); strings.Contains(notes, "recursors") {
			t.Errorf("doctor takes an invalid address for a host name: %s", notes)
		}
	})
}
