package discovery_test

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
)

// firstState returns the data of the first event of a change stream that has a value.
func firstState(t *testing.T, a *agenttest.Agent, program, path string) string {
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, a.URL(path), nil)
	request.Header.Set("User-Agent", program)
	response, err := a.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), `"Value"`) {
			return lines.Text()
		}
	}
	t.Fatalf("%s: no state, status %d", path, response.StatusCode)
	return ""
}

func TestOnlyItsOwnHostReturnsAnInternalAddress(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const address = "172.18.0.2"
		c := agenttest.StartCluster(t, 1, 0, agenttest.Address("10.0.0.1"))
		other, own := c.Servers[0], c.AddClient("c1", agenttest.Address("10.0.0.2"))
		own.Put(t, "/v1/agent/service/register", `{"Name": "web", "Address": "`+address+`", "Port": 80, "Meta": {"docker-host-only": "172.18.0.0/16"}}`)
		if status, body, err := own.Do(t.Context(), http.MethodPost, "/v1/query", strings.NewReader(`{"Name": "q", "Service": {"Service": "web"}}`)); status != http.StatusOK {
			t.Fatal(body, err)
		}
		time.Sleep(5 * time.Second)
		for _, a := range c.Agents() {
			expect := func(what, got, part string, want bool) {
				t.Helper()
				if strings.Contains(got, part) != want {
					t.Errorf("%s at %s: got %s", what, a.Name, got)
				}
			}
			for _, path := range []string{
				"health/service/web", "health/service/web?passing", "health/service/web?passing=false", "health/service/web?pick=1",
				"query/q/execute", "query/q/execute?pick=1",
			} {
				expect(path, getAs(t, a, "app", "/v1/"+path), address, a == own)
				expect(path+" for a command", getAs(t, a, "muster-cli", "/v1/"+path), address,
					a == own || path == "health/service/web" || strings.HasSuffix(path, "false"))
			}
			for _, name := range []string{"web.service.consul.", "q.query.consul."} {
				reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion(name, dns.TypeA))
				expect(name, fmt.Sprint(reply, err), address, a == own)
				expect(name, fmt.Sprint(reply, err), "NXDOMAIN", a == other)
			}
			expect("a stream", firstState(t, a, "app", "/v1/watch?health=web"), address, a == own)
			expect("a command's stream", firstState(t, a, "muster-cli", "/v1/watch?health=web"), address, true)
			expect("the shares", getAs(t, a, "app", "/v1/shares/web"), `"unreachable"`, a == other)
			expect("why", getAs(t, a, "muster-cli", "/v1/catalog/why/web"), "only the agents on its own host", a == other)
			expect("why for DNS", getAs(t, a, "muster-cli", "/v1/agent/why/dns/web.service.consul"), "only the agents on its own host", a == other)
		}
	})
}
