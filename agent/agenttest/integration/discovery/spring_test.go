package discovery_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/api/client"
)

// getAs returns the status and the body of a request with a User-Agent, and without the agent's token.
func getAs(t *testing.T, a *agenttest.Agent, program, path string) string {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, a.URL(path), nil)
	request.Header.Set("User-Agent", program)
	response, err := a.Client().Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body)))
}

func TestSpringHealthIndicatorInAnOutage(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, agenttest.Token("root"), agenttest.HCL(`discovery_fallback_max_stale = "72h"
			acl { enabled = true default_policy = "deny" tokens { initial_management = "root" agent = "root" } }`))
		a := c.Clients[0]
		const list = "/v1/catalog/services?token=anonymous"
		if got := getAs(t, a, "spring", list); got != "200 {}" {
			t.Fatalf("before the outage: got %s", got)
		}
		time.Sleep(time.Second)
		c.Servers[0].Stop()
		for range 2 {
			for _, c := range []struct{ program, path, want string }{
				{"spring", list, "200 {}"},
				{"spring", "/v1/status/leader", `200 ""`},
				{"spring", "/v1/health/service/unknown?token=anonymous", "50"},
				{"spring", "/v1/status/leader?consistent", "50"},
				{"muster-cli", "/v1/status/leader", "50"},
				{"probe", "/v1/agent/ready", "503"},
			} {
				if got := getAs(t, a, c.program, c.path); !strings.HasPrefix(got, c.want) {
					t.Errorf("%+v: got %s", c, got)
				}
			}
			time.Sleep(2 * time.Minute)
		}
	})
}

func TestWaitNamesClientsThatItCannotFollow(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const secret = "00000000-0000-4000-8000-000000000007"
		s := agenttest.StartCluster(t, 1, 0, agenttest.Token("root"),
			agenttest.HCL(`acl { enabled = true default_policy = "allow" tokens { initial_management = "root" } }`)).Servers[0]
		for i := 1; i <= 2; i++ {
			setWeb(t, s, i, "passing")
		}
		s.Put(t, "/v1/acl/token", `{"AccessorID": "00000000-0000-4000-8000-000000000006", "SecretID": "`+secret+`"}`)
		for program, query := range map[string]string{"default": "passing=false", "good": "passing=true", "plain": "", "revoked": "passing&token=" + secret} {
			every(t, time.Second, func() { getAs(t, s, program, "/v1/health/service/web?"+query) })
		}
		if _, body, err := s.Do(t.Context(), http.MethodDelete, "/v1/acl/token/00000000-0000-4000-8000-000000000006", nil); err != nil {
			t.Fatal(body, err)
		}
		time.Sleep(consumerIdle + time.Second)
		s.Put(t, "/v1/catalog/register", `{"Node": "host", "Address": "192.0.2.1", "Check": {"CheckID": "web-1", "Name": "up", "ServiceID": "web-1", "Status": "critical"}}`)
		began := time.Now()
		r := consumersAt(t, s, api.Config{Token: "root"}, client.ConsumerOptions{ID: "web-1", Wait: time.Minute})
		expectConsumers(t, r, true, "ignores-health s1 HTTP default", "denied s1 HTTP revoked", "current s1 HTTP good", "current s1 HTTP plain")
		if got := fmt.Sprint(r.Exceptions); got != "[ignores-health denied]" || !r.Consumers[0].PassingFalse {
			t.Errorf("got %+v", r)
		}
		if took := time.Since(began); took < consumerIdle-time.Second {
			t.Errorf("confirmed after %v, while the earlier lists could be in use", took)
		}
		if got := getAs(t, s, "test", "/v1/operator/doctor?token=root"); !strings.Contains(got, `\"default\" from`) || !strings.Contains(got, "query-passing=true") {
			t.Errorf("the doctor does not name the caller: %s", got)
		}
	})
}

func TestWatcherOfChecksDoesNotBlockAWait(t *testing.T) {
	for _, state := range []string{"critical", "warning", "any"} {
		t.Run(state, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				s := agenttest.StartCluster(t, 1, 0).Servers[0]
				startWeb(t, s)
				watchAs(t, s, "orbitz", "/v1/health/service/web?passing")
				watchAs(t, s, "orbitz", "/v1/health/state/"+state+"?wait=10m")
				getAs(t, s, "orbitz", "/v1/health/checks/web")
				time.Sleep(2 * consumerIdle)
				setWeb(t, s, 1, "critical")
				expectConsumers(t, waitFor(t, s, "web-1", 2*consumerIdle), true, "current s1 HTTP orbitz")
			})
		})
	}
}

func TestWhyNamesARejectedRegistration(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		s := agenttest.StartCluster(t, 1, 0, agenttest.Token("root"),
			agenttest.HCL(`acl { enabled = true default_policy = "deny" tokens { initial_management = "root" agent = "root" } }`)).Servers[0]
		for _, c := range []struct{ token, body, reader, want string }{
			{"anonymous", `"ID": "shop-1"`, "root", "rejected its registration 0s ago: the request had no valid ACL token"},
			{"anonymous", `"ID": "shop-1"`, "anonymous", "404 No instance"},
			{"root", `"ID": "shop-2", "Check": {"HTTP": "http://localhost"}`, "root", "Interval"},
		} {
			if status, _, _ := s.Do(t.Context(), http.MethodPut, "/v1/agent/service/register?token="+c.token, strings.NewReader(`{"Name": "shop", "Port": 80, `+c.body+`}`)); status < 400 {
				t.Fatalf("%+v: got status %d", c, status)
			}
			if got := getAs(t, s, "test", "/v1/catalog/why/shop?token="+c.reader); !strings.Contains(got, c.want) {
				t.Errorf("%+v: got %s", c, got)
			}
		}
		s.Put(t, "/v1/agent/service/register", `{"Name": "shop", "ID": "shop-3", "Port": 80}`)
		if got := getAs(t, s, "test", "/v1/catalog/why/shop?token=root"); strings.Contains(got, "rejected") {
			t.Errorf("after a successful registration: got %s", got)
		}
	})
}

// By default, a Spring application reports itself as down while its agent cannot list the services.
// If an agent without a leader omitted the instances whose checks it has seen fail, an outage of the
// servers would therefore hide such applications although they still serve requests.
func TestOutageKeepsAnInstanceWhoseCheckNeedsTheServers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		a := c.Clients[0]
		url := agenttest.ServeHTTP(t, "spring", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if status, _, err := a.Do(r.Context(), http.MethodGet, "/v1/catalog/services", nil); err != nil || status != http.StatusOK {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		a.Put(t, integration.RegisterPath, integration.WebInstance(1, fmt.Sprintf(`"HTTP": %q, "Interval": "2s"`, url)))
		expect := func(when string, localStatus int) {
			t.Helper()
			time.Sleep(time.Minute)
			if status, _, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/health/service/id/web-1", nil); status != localStatus {
				t.Errorf("%s: the agent reports status %d (%v), want %d", when, status, err, localStatus)
			}
			if reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA)); err != nil || len(reply.Answer) != 1 {
				t.Errorf("%s: got %v (%v), want the instance", when, reply, err)
			}
		}
		expect("before the outage", http.StatusOK)
		c.Servers[0].Stop()
		expect("during the outage", http.StatusServiceUnavailable)
	})
}
