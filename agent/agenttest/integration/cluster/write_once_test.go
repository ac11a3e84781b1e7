package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// netNames returns the names that agents of a datacenter have on the network of a federation.
func netNames(datacenter string, agents ...*agenttest.Agent) (names []string) {
	for _, a := range agents {
		names = append(names, a.Name+"."+datacenter)
	}
	return names
}

func TestFailedWriteDoesNotUndoALaterOne(t *testing.T) {
	for _, route := range []string{"client agent", "follower", "another datacenter"} {
		t.Run(route, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				f := agenttest.StartFederation(t, 2, 3, 1)
				home, leader := f[0], f[0].Leader()
				writer, cut := home.Clients[0], netNames("dc1", home.Clients[0])
				switch route {
				case "follower":
					writer = home.Followers()[0]
					cut = netNames("dc1", writer)
				case "another datacenter":
					writer, cut = f[1].Clients[0], netNames("dc2", f[1].Servers...)
				}
				const keys = 20
				writer.Put(t, "/v1/kv/warm?dc=dc1", "")
				home.Net.Part(cut, netNames("dc1", integration.Without(home.Servers, writer)...))
				var writers sync.WaitGroup
				for i := range keys {
					writers.Go(func() {
						if status, body, _ := writer.Do(t.Context(), http.MethodPut, fmt.Sprintf("/v1/kv/%d?dc=dc1", i), strings.NewReader("old")); !strings.Contains(body, "may still take effect") {
							t.Errorf("got %d %q, want an unknown outcome", status, body)
						}
					})
				}
				writers.Wait()
				for i := range keys {
					leader.Put(t, fmt.Sprint("/v1/kv/", i), "new")
				}
				home.Net.Heal()
				time.Sleep(30 * time.Second)
				for i := range keys {
					if got, err := integration.ReadKey(t, leader, fmt.Sprint(i), ""); got != "new" {
						t.Errorf("key %d is %q (error: %v), want the acknowledged value", i, got, err)
					}
				}
			})
		})
	}
}

// Writes must take effect exactly once across elections. The test uses create-only writes, which
// return false if they are executed twice.
func TestWritesSurviveElections(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		f := agenttest.StartFederation(t, 2, 3, 3)
		home := f[0]
		for round := range 2 {
			leader, followers := home.Leader(), home.Followers()
			home.Net.Delay(20*time.Millisecond, 10*time.Millisecond) // so that the cut finds writes at every stage
			writing, stop := context.WithTimeout(t.Context(), 4*time.Second)
			var writers sync.WaitGroup
			agents := append(append(home.Followers(), home.Clients...), f[1].Clients[0], f[1].Servers[0])
			for w := range 3 * len(agents) {
				writers.Go(func() {
					for n := 0; writing.Err() == nil; n++ {
						path := fmt.Sprintf("/v1/kv/%d/%d/%d?cas=0&dc=dc1", round, w, n)
						if status, body, err := agents[w%len(agents)].Do(t.Context(), http.MethodPut, path, nil); strings.TrimSpace(body) != "true" {
							t.Errorf("%s: got %d %q, %v", path, status, body, err)
						}
					}
				})
			}
			time.Sleep(time.Second)
			others := netNames("dc1", followers...)
			if round == 0 { // in the other round, the old leader keeps receiving writes
				others = append(append(others, netNames("dc1", home.Clients...)...), netNames("dc2", f[1].Servers...)...)
			}
			home.Net.Part(netNames("dc1", leader), others)
			writers.Wait()
			stop()
			home.Net.Heal()
			time.Sleep(30 * time.Second)
		}
	})
}
