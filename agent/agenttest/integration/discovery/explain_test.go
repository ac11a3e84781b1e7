package discovery_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/apitype"
)

// whyOf returns an agent's explanation of a service from /v1/catalog/why.
func whyOf(t *testing.T, a *agenttest.Agent, service string) *apitype.ServiceReasons {
	t.Helper()
	var out apitype.ServiceReasons
	if err := a.GetJSON(t.Context(), "/v1/catalog/why/"+service, &out); err != nil {
		t.Fatal(err)
	}
	return &out
}

// answeredBy reports whether DNS, and a read with ?passing, answer with any
// instance of a service.
func answeredBy(t *testing.T, a *agenttest.Agent, service string) (byDNS, byPassing bool) {
	t.Helper()
	question := new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeSRV)
	reply, err := a.Exchange("udp", question)
	if err != nil {
		t.Fatal(err)
	}
	var passing []struct{}
	if err := a.GetJSON(t.Context(), "/v1/health/service/"+service+"?passing", &passing); err != nil {
		t.Fatal(err)
	}
	return len(reply.Answer) > 0, len(passing) > 0
}

func TestWhy(t *testing.T) {
	a := agenttest.Start(t, agenttest.HCL(`dns_config { only_passing = true }`))
	type outcome struct {
		byDefault, configured, passing bool
		weight                         int    // the instance's weight with the default settings
		checks                         string // the checks that exclude the instance from DNS
		removal                        string // the start of the first predicted removal
	}
	for _, c := range []struct {
		service string
		puts    [][2]string
		want    outcome
		last    string // the newest change
	}{
		{"passing", [][2]string{
			{"/v1/agent/service/register", `{"Name":"passing","Port":80,"Check":{"CheckID":"p-up","TTL":"1h"}}`},
			{"/v1/agent/check/pass/p-up", ""},
		}, outcome{true, true, true, 1, "", ""}, "check turned"},
		{"not-run-yet", [][2]string{
			{"/v1/agent/service/register", `{"Name":"not-run-yet","Check":{"CheckID":"n-up","TTL":"1h"}}`},
		}, outcome{false, false, false, 0, "n-up", ""}, "registered"},
		{"warning", [][2]string{
			{"/v1/agent/service/register", `{"Name":"warning","Weights":{"Passing":3,"Warning":2},"Check":{"CheckID":"w-up","TTL":"1h"}}`},
			{"/v1/agent/check/warn/w-up?note=slow", ""},
		}, outcome{true, false, false, 2, "w-up", ""}, "check turned"},
		{"drained", [][2]string{
			{"/v1/agent/service/register", `{"Name":"drained","Weights":{"Passing":3,"Warning":0},"Check":{"CheckID":"z-up","TTL":"1h"}}`},
			{"/v1/agent/check/warn/z-up", ""},
		}, outcome{true, false, false, 0, "z-up", ""}, "check turned"},
		{"maintained", [][2]string{
			{"/v1/agent/service/register", `{"Name":"maintained"}`},
			{"/v1/agent/service/maintenance/maintained?enable=true&reason=new+disk", ""},
		}, outcome{false, false, false, 0, "_service_maintenance:maintained", ""}, "check registered"},
		{"alias", [][2]string{
			{"/v1/agent/service/register", `{"Name":"alias","Check":{"CheckID":"a-up","AliasService":"not-run-yet"}}`},
		}, outcome{false, false, false, 0, "a-up", ""}, "registered"},
		{"doomed", [][2]string{
			{"/v1/agent/service/register", `{"Name":"doomed","Check":{"CheckID":"d-up","TTL":"1h","DeregisterCriticalServiceAfter":"90m"}}`},
			{"/v1/agent/check/fail/d-up?note=no+more", ""},
		}, outcome{false, false, false, 0, "d-up", "check d-up has deregister_critical_service_after = 1h30m0s"}, "registered"},
		{"ghost", [][2]string{
			{"/v1/catalog/register", `{"Node":"legacy","Address":"10.0.0.9","Service":{"Service":"ghost"},"Check":{"CheckID":"g-up","ServiceID":"ghost","Status":"critical"}}`},
		}, outcome{false, false, false, 0, "g-up", "manual only"}, "registered"},
		{"esm", [][2]string{
			{"/v1/catalog/register", `{"Node":"legacy","Address":"10.0.0.9","Service":{"Service":"esm"},"Check":{"CheckID":"e-up","ServiceID":"esm","Status":"critical","Definition":{"DeregisterCriticalServiceAfter":"2h"}}}`},
		}, outcome{false, false, false, 0, "e-up", "check e-up has DeregisterCriticalServiceAfter = 2h0m0s"}, "registered"},
		{"strange", [][2]string{
			{"/v1/catalog/register", `{"Node":"legacy","Address":"10.0.0.9","Service":{"Service":"strange"},"Check":{"CheckID":"s-up","ServiceID":"strange","Status":"unknown"}}`},
		}, outcome{true, false, false, 1, "s-up", "manual only"}, "registered"},
	} {
		t.Run(c.service, func(t *testing.T) {
			for _, p := range c.puts {
				a.Put(t, p[0], p[1])
				// Wait for the sync before the next request. Just after its start, the agent could
				// otherwise write two requests to the catalog as one change.
				agenttest.Eventually(t, "the catalog has the instance", func() error {
					if len(whyOf(t, a, c.service).Instances) == 0 {
						return errors.New("only the agent has it")
					}
					return nil
				})
			}
			var r *apitype.ServiceReasons
			agenttest.Eventually(t, "the catalog has the last change", func() error {
				r = whyOf(t, a, c.service)
				if len(r.Instances) != 1 || r.Instances[0].Changes[0].Kind != c.last || strings.Join(r.Instances[0].DNS.Configured.Checks, " ") != c.want.checks {
					return fmt.Errorf("it says %+v", r.Instances)
				}
				return nil
			})
			in := r.Instances[0]
			have := outcome{in.DNS.Default.Answered, in.DNS.Configured.Answered, in.Passing.Answered, in.DNS.Default.Weight,
				strings.Join(in.DNS.Configured.Checks, " "), ""}
			if len(in.Removal) > 0 && strings.HasPrefix(in.Removal[0].Text, c.want.removal) {
				have.removal = c.want.removal
			}
			if have != c.want {
				t.Errorf("got %+v with %+v, want %+v", have, in.Removal, c.want)
			}
			byDNS, byPassing := answeredBy(t, a, c.service)
			if byDNS != in.DNS.Configured.Answered || byPassing != in.Passing.Answered || (r.Answering == 1) != byDNS || (r.Passing == 1) != byPassing {
				t.Errorf("DNS answers: %v, ?passing answers: %v; told are %+v", byDNS, byPassing, have)
			}
			// The history names the client that requested the registration, although it was the
			// agent that wrote it to the catalog.
			origin := in.Registered.Origin
			if origin == nil || origin.Node != "n1" || !strings.HasPrefix(origin.Address, "127.0.0.1:") || origin.Endpoint != "PUT "+c.puts[0][0] {
				t.Errorf("registered by %+v", origin)
			}
			for _, check := range in.Checks {
				if check.Turned.Time == nil || check.ReportedBy != "n1" {
					t.Errorf("check %s: turned %+v, reported by %q", check.CheckID, check.Turned, check.ReportedBy)
				}
			}
		})
	}
	t.Run("unknown", func(t *testing.T) {
		status, text, err := a.Do(t.Context(), http.MethodGet, "/v1/catalog/why/nobody", nil)
		if err != nil || status != http.StatusNotFound || !strings.Contains(text, `the service "nobody"`) || strings.Contains(text, "history") {
			t.Errorf("%d %s %v", status, text, err)
		}
	})
	t.Run("removed", func(t *testing.T) {
		a.Put(t, "/v1/agent/service/deregister/passing", "")
		r := whyOf(t, a, "passing")
		if len(r.Instances) != 0 || len(r.Removed) != 1 || r.Removed[0].ServiceID != "passing" || r.Removed[0].Port != 80 {
			t.Fatalf("got %+v", r)
		}
		last := r.Removed[0].Changes[0]
		if last.Kind != "removed" || last.Origin.Endpoint != "PUT /v1/agent/service/deregister/" || last.Origin.Address == "" {
			t.Errorf("the last change is %+v", last)
		}
	})
	t.Run("node in maintenance", func(t *testing.T) {
		a.Put(t, "/v1/agent/maintenance?enable=true&reason=new+disk", "")
		in := whyOf(t, a, "maintained").Instances[0]
		if v := in.DNS.Default; v.Answered || !slices.Equal(v.Checks, []string{"_node_maintenance", "_service_maintenance:maintained"}) {
			t.Errorf("got %+v", v)
		}
		if c := in.Checks[0]; c.CheckID != "_node_maintenance" || c.Scope != "node" || c.Notes != "new disk" {
			t.Errorf("got %+v", c)
		}
		for _, c := range in.Checks {
			want := map[string]string{"_node_maintenance": "PUT /v1/agent/maintenance", "_service_maintenance:maintained": "PUT /v1/agent/service/maintenance/"}[c.CheckID]
			if o := c.Written.Origin; want != "" && (o == nil || o.Node != "n1" || !strings.HasPrefix(o.Address, "127.0.0.1:") || o.Endpoint != want) {
				t.Errorf("check %s was written by %+v, want %s", c.CheckID, o, want)
			}
		}
	})
	t.Run("history cut off", func(t *testing.T) {
		// A snapshot restore restarts the history, so the origin of the earlier registration is
		// unknown afterwards.
		_, archive, err := a.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
		if err != nil {
			t.Fatal(err)
		}
		a.Put(t, "/v1/snapshot", archive)
		r := whyOf(t, a, "not-run-yet")
		in := r.Instances[0]
		want := fmt.Sprintf("history begins at index %d", r.History.Begins)
		if r.History.Text != want || in.Registered.Unknown != want || in.Registered.Index == 0 || in.Registered.Origin != nil || len(in.Changes) != 0 || in.Changes == nil {
			t.Errorf("got %+v of %+v", in, r.History)
		}
		if c := in.Checks[0]; c.Turned.Unknown != want || c.ReportedBy != "" {
			t.Errorf("got %+v", c)
		}
	})
}

func TestWhyOfAnAgentsInstance(t *testing.T) { agenttest.Virtual(t, testWhyOfAnAgentsInstance) }

func testWhyOfAnAgentsInstance(t *testing.T) {
	a := agenttest.Start(t)
	why := func(id string) *apitype.AgentReasons {
		t.Helper()
		var out apitype.AgentReasons
		if err := a.GetJSON(t.Context(), "/v1/agent/why/service/"+id, &out); err != nil {
			t.Fatal(err)
		}
		return &out
	}
	a.Put(t, "/v1/agent/service/register", `{"ID":"web/1","Name":"web","Checks":[{"CheckID":"up","TTL":"1h"},{"CheckID":"mirror","AliasService":"other"},
		{"CheckID":"probe","TCP":"127.0.0.1:1","Interval":"1h","Status":"warning","FailuresBeforeCritical":2}]}`)
	for _, status := range []string{"pass", "fail", "pass"} {
		a.Put(t, "/v1/agent/check/"+status+"/up?note="+status, "")
		agenttest.Eventually(t, "the catalog has the output "+status, func() error {
			_, checks, err := a.Do(t.Context(), http.MethodGet, "/v1/health/checks/web", nil)
			if err == nil && !strings.Contains(checks, `"`+status+`"`) {
				err = errors.New(checks)
			}
			return err
		})
	}
	a.Put(t, "/v1/agent/check/pass/up?note=again", "")
	r := why("web/1")
	if r.Service != "web" || r.ServiceID != "web/1" || r.Agent != "n1" || r.Local == nil || r.Catalog == nil || r.History == nil || r.Catalog.Local != nil {
		t.Fatalf("got %+v", r)
	}
	if !r.Local.Synced || r.Local.FromFile || r.Local.Flaps < 3 || r.Local.FlapWindow != "10m0s" {
		t.Errorf("local: %+v", r.Local)
	}
	local := map[string]*apitype.LocalCheckReasons{}
	for _, c := range r.Local.Checks {
		local[c.CheckID] = c
	}
	if c := local["up"]; c.Kind != "ttl" || c.TTL != "1h0m0s" || c.Flaps != 3 || c.Output != "again" || c.OutputDue == nil || c.LastRun == nil || c.NextRun == nil {
		t.Errorf("up: %+v", c)
	}
	if c := local["mirror"]; c.Kind != "alias" || c.AliasService != "other" || c.NextRun != nil {
		t.Errorf("mirror: %+v", c)
	}
	if c := local["probe"]; c.Kind != "tcp" || c.InitialStatus != "warning" || c.FailuresBeforeCritical != 2 || c.LastRun != nil || c.NextRun == nil || c.NextRun.After(time.Now().Add(time.Hour)) {
		t.Errorf("probe: %+v", c)
	}
	for _, c := range r.Catalog.Checks {
		if c.CheckID == "up" && c.Output != "pass" {
			t.Errorf("the catalog was told %q, though the output waits", c.Output)
		}
	}
	if in := whyOf(t, a, "web").Instances[0]; in.Local == nil || len(in.Local.Checks) != 3 {
		t.Errorf("the catalog's answer says of the agent's own instance: %+v", in.Local)
	}

	status, text, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/why/service/nobody", nil)
	if err != nil || status != http.StatusNotFound || !strings.Contains(text, `Unknown service ID "nobody"`) {
		t.Errorf("unknown: %d %s %v", status, text, err)
	}
	// Explain an instance that another writer has registered in the catalog under this agent's
	// node.
	a.Put(t, "/v1/catalog/register", `{"Node":"n1","Address":"127.0.0.1","SkipNodeUpdate":true,"Service":{"Service":"foreign"}}`)
	r = why("foreign")
	if r.Local != nil || r.Catalog == nil || len(r.Catalog.Removal) != 1 || !strings.HasPrefix(r.Catalog.Removal[0].Text, "it is not registered with its node's agent") {
		t.Errorf("foreign: %+v", r.Catalog)
	}
	// Explain an instance that the agent has, but that is missing from the catalog.
	a.Put(t, "/v1/catalog/deregister", `{"Node":"n1","ServiceID":"web/1"}`)
	if r = why("web/1"); r.Local == nil || r.Catalog != nil || r.CatalogUnknown != "the instance is not in the catalog" {
		t.Errorf("deregistered behind the agent's back: %+v", r)
	}
}

func TestWhyOfAFailedNode(t *testing.T) { agenttest.Virtual(t, testWhyOfAFailedNode) }

func testWhyOfAFailedNode(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 2, agenttest.HCL(`performance { rpc_hold_timeout = "1s" }`))
	server, lost, asked := c.Servers[0], c.Clients[0], c.Clients[1]
	lost.Put(t, "/v1/agent/service/register", `{"Name":"web","Check":{"CheckID":"up","TTL":"1h"}}`)
	lost.Put(t, "/v1/agent/check/pass/up", "")
	c.Eventually("the instance answers", func() error {
		if r := whyOf(t, asked, "web"); len(r.Instances) != 1 || r.Answering != 1 {
			return fmt.Errorf("got %+v", r)
		}
		return nil
	})
	c.Net.Part([]string{lost.Name}, []string{server.Name, asked.Name})
	c.Eventually("the node fails", func() error {
		// A client agent gets the explanation from a server, because only servers have the history.
		r := whyOf(t, asked, "web")
		if len(r.Instances) != 1 || r.Answering != 0 {
			return fmt.Errorf("got %d instances, of which %d answer", len(r.Instances), r.Answering)
		}
		in := r.Instances[0]
		if len(in.Removal) == 0 || in.Removal[0].At == nil {
			return fmt.Errorf("%s has not noticed: %+v", asked.Name, in.Removal)
		}
		return nil
	})
	in := whyOf(t, asked, "web").Instances[0]
	if !slices.Equal(in.DNS.Configured.Checks, []string{"serfHealth"}) {
		t.Errorf("to blame are %v", in.DNS.Configured.Checks)
	}
	if wait := time.Until(*in.Removal[0].At); wait < 71*time.Hour || wait > 72*time.Hour {
		t.Errorf("it goes in %s: %+v", wait, in.Removal)
	}
	if in.Checks[0].CheckID != "serfHealth" || in.Checks[0].ReportedBy != server.Name || in.Checks[0].Turned.Origin.Endpoint != "leader" {
		t.Errorf("serfHealth: %+v, turned %+v", in.Checks[0], in.Checks[0].Turned)
	}
	if in.Checks[1].ReportedBy != lost.Name || in.Local != nil {
		t.Errorf("its own check: %+v", in.Checks[1])
	}
	// The isolated agent cannot read the catalog, but still explains the instance's local state.
	var alone apitype.AgentReasons
	c.Eventually("the lost agent answers without the catalog", func() error {
		return lost.GetJSON(t.Context(), "/v1/agent/why/service/web?stale", &alone)
	})
	if alone.Local == nil || alone.Catalog != nil || !strings.HasPrefix(alone.CatalogUnknown, "cannot read the catalog: ") || alone.History != nil {
		t.Errorf("the lost agent: %+v", alone)
	}
}
