package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// With the manual's configuration, Traefik picks up changes in the catalog, and in the routers and
// services that are stored in the KV store.
func TestE2ETraefik(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withAndWithoutACLs(t, testTraefik)
}

func testTraefik(t *testing.T, s *proctest.Config) {
	program := findProgram(t, "traefik")
	agent := startRecipeServer(t, s)
	one, two := newInstance(t, "one"), newInstance(t, "two")
	one.register(t, agent, 1)
	two.register(t, agent, 1)
	if err := agent.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "hidden", Port: one.port, Tags: []string{"traefik.enable=false"}}); err != nil {
		t.Fatal(err)
	}
	put := func(key, value string) {
		t.Helper()
		if _, err := agent.Client.KV().Put(&api.KVPair{Key: "traefik/http/" + key, Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	put("routers/shop/rule", "Host(`shop.example.com`)")
	put("routers/shop/service", "shop")
	put("services/shop/loadBalancer/servers/0/url", fmt.Sprintf("http://127.0.0.1:%d", one.port))
	put("services/shop/loadBalancer/servers/1/url", fmt.Sprintf("http://127.0.0.1:%d", two.port))
	put("services/shop/loadBalancer/servers/1/weight", "3")

	address := startTraefik(t, program, agent)

	client := &http.Client{Timeout: settleLimit}
	t.Cleanup(client.CloseIdleConnections)
	answers := func(what, host string, want weights) {
		t.Helper()
		eventually(t, settleLimit, what, func(ctx context.Context) error {
			got, sum := weights{}, 0
			for _, weight := range want {
				sum += weight
			}
			for range 4 * max(sum, 1) {
				name, err := askHost(ctx, client, address, host)
				if err != nil {
					return err
				}
				got[name]++
			}
			for name, n := range got {
				if n != 4*want[name] {
					return fmt.Errorf("%s was answered by %v", host, got)
				}
			}
			return nil
		})
	}
	answers("requests reach both instances", "web.example.com", weights{"one": 1, "two": 1})
	answers("requests are shared out by the weights in keys", "shop.example.com", weights{"one": 1, "two": 3})
	answers("a service that is to be hidden is", "hidden.example.com", weights{"404": 1})
	two.ill.Store(true)
	answers("an instance that is ill gets none", "web.example.com", weights{"one": 1})
	put("services/shop/loadBalancer/servers/1/weight", "1")
	answers("a changed key counts", "shop.example.com", weights{"one": 1, "two": 1})
	two.ill.Store(false)
	answers("an instance that is well again gets its share", "web.example.com", weights{"one": 1, "two": 1})
}

// askHost sends a request with the given Host header to a proxy. It returns the name of the
// instance that responded, or the HTTP status if the request did not succeed.
func askHost(ctx context.Context, client *http.Client, proxy, host string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+proxy, nil)
	if err != nil {
		return "", err
	}
	request.Host = host
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Sprint(response.StatusCode), err
	}
	return string(body), err
}
