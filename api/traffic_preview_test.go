package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
)

func TestTrafficPreview(t *testing.T) {
	g := newGuarded(t)
	for i, tag := range []string{"stable", "stable", "canary", "canary"} {
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": "10.0.0.1", "Service": {"Service": "shop", "ID": "s%[1]d", "Tags": [%q]}}`, i, tag))
	}
	const canary, drain = `{"Tag": "canary", "Percent": 10}`, `{"Node": "n3", "Weight": 0}`
	for _, c := range []struct{ stored, edit, shares, note, warning string }{
		{"", `"Set": [` + canary + `]`, "45 45 5 5", "", ""},
		{canary, `"Set": [{"Tag": "CANARY", "Percent": 50}]`, "25 25 25 25", "", ""},
		{canary, `"Set": [` + drain + `]`, "45 45 10 0", "", ""},
		{canary + "," + drain, `"Set": [` + drain + `]`, "45 45 10 0", "", ""},
		{canary + "," + drain, `"Set": [{"Weight": 3}]`, "45 45 5 5", "", ""},
		{canary, `"Set": [{"Node": "n3", "Weight": 4}]`, "15 15 10 60", "",
			`The 10% rule for tag "canary" no longer applies to "s3", because the weight 4 for node "n3" comes first. That share goes from 5.0% to 60.0%.`},
		{drain + "," + canary, `"Set": [{"Node": "n2", "Weight": 0}]`, "50 50 0 0", "", `the weight 0 for node "n2" comes first`},
		{canary, `"Set": [{"Tag": "stable", "Weight": 0}]`, "0 0 50 50", "", "gives its instances 100.0%"},
		{canary, `"Set": [{"Tag": "canary", "Percent": 0}]`, "50 50 0 0", "from 10.0% to 0.0%", ""},
		{canary, `"Policy": {}`, "25 25 25 25", "", `"s2" and 1 more, because it is removed`},
		{`{"Percent": 100}`, `"Policy": {}`, "25 25 25 25", "from 100.0% to 100.0%", ""},
		{drain, `"Policy": {}`, "25 25 25 25", `The weight 0 for node "n3" no longer applies`, ""},
		{drain, `"Set": [{"Node": "n3", "Weight": 1}]`, "25 25 25 25", "", "replaces it"},
		{drain, `"Policy": {"Weights": [` + canary + "," + drain + `]}`, "45 45 5 5", "", `The weight 0 for node "n3" no longer applies`},
	} {
		g.ok("PUT /v1/traffic/shop", `{"Weights": [`+c.stored+`]}`)
		var got struct {
			Policy, Before, After json.RawMessage
			editEffects
		}
		var after serviceShares
		if text := g.ok("POST /v1/traffic-preview/shop", "{"+c.edit+"}"); json.Unmarshal([]byte(text), &got) != nil || json.Unmarshal(got.After, &after) != nil {
			t.Fatal(text)
		}
		var shares []string
		for _, in := range after.Instances {
			shares = append(shares, fmt.Sprintf("%.0f", 100*in.Share))
		}
		only := func(texts []string, want string) bool {
			return len(texts) == min(len(want), 1) && strings.Contains(strings.Join(texts, ""), want)
		}
		if strings.Join(shares, " ") != c.shares || !only(got.Notes, c.note) || !only(got.Warnings, c.warning) {
			t.Errorf("%+v: got %v, %+v", c, shares, got.editEffects)
		}
		before := g.ok("GET /v1/shares/shop", "")
		g.ok("PUT /v1/traffic/shop", string(got.Policy))
		if now := g.ok("GET /v1/shares/shop", ""); before != string(got.Before) || now != string(got.After) {
			t.Errorf("%+v: the shares went from %s to %s, but the preview has %s and %s", c, before, now, got.Before, got.After)
		}
	}
	for edit, want := range map[string]string{
		`{"Set": [{"Tag": "a"}]}`:                "Set[0].Weight is required",
		`{"Set": [{"Tag": "a", "Percent": 95}]}`: "got 105",
		`{"Weights": []}`:                        "unknown field",
	} {
		if w := g.ask(root, "POST /v1/traffic-preview/shop", edit); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %d %s, want 400 with %q", edit, w.Code, w.Body, want)
		}
	}
	g.ok("PUT /v1/traffic/shop", `{"WeightTag": "w="}`)
	token := g.grant(allow(acl.Service, "shop", acl.Read), allow(acl.Node, "n0", acl.Read))
	if got := g.ask(token, "POST /v1/traffic-preview/shop", "{}").Body.String(); !strings.Contains(got, "ACLs hide") ||
		!strings.Contains(got, "may have further effects") || strings.Contains(got, "s1") {
		t.Errorf("with access to one node: got %s", got)
	}
	if got := g.ask(token, "GET /v1/catalog/services", "").Body.String(); strings.Count(got, "muster-weights=") != 1 {
		t.Errorf("with access to one node: got %s", got)
	}
}

// A policy keeps WeightMeta and WeightTag unless a request removes them explicitly. The first two
// requests are those of an older release that does not know these fields.
func TestLabelsAreRemovedOnlyExplicitly(t *testing.T) {
	g := newGuarded(t)
	for _, c := range []struct{ request, body, want string }{
		{"PUT /v1/traffic/web?cas=N", `{"MinHealthyPercent": 7}`, "{7 m t}"},
		{"DELETE /v1/traffic/web?cas=N", "", "{0 m t}"},
		{"PUT /v1/traffic/web", `{"WeightMeta": ""}`, "{0  t}"},
		{"PUT /v1/traffic/web", `{"WeightMeta": "x", "WeightTag": ""}`, "{0 x }"},
		{"DELETE /v1/traffic/web?cas=N&all", "", ""},
		{"DELETE /v1/traffic/web", "", ""},
	} {
		g.ok("PUT /v1/traffic/web", `{"MinHealthyPercent": 50, "WeightMeta": "m", "WeightTag": "t"}`)
		g.ok(strings.Replace(c.request, "N", g.ask(root, "GET /v1/traffic/web", "").Header().Get("X-Consul-Index"), 1), c.body)
		var got []struct {
			MinHealthyPercent     int
			WeightMeta, WeightTag string
		}
		if err := json.Unmarshal([]byte(g.ok("GET /v1/traffic", "")), &got); err != nil || fmt.Sprint(got) != "["+c.want+"]" {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

func TestSharesWarnOfUnservedPorts(t *testing.T) {
	g := newGuarded(t)
	for id, more := range map[string]string{"db-1": "", "db-2": `, {"Name": "replication", "Port": 5433}`} {
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "n", "Address": "10.0.0.1",
			"Service": {"Service": "store", "ID": %q, "Ports": [{"Name": "sql", "Port": 5432, "Default": true}%s]}}`, id, more))
	}
	for rules, warns := range map[string]bool{
		`{"ServiceID": "db-1", "Percent": 100}`: true,
		`{"ServiceID": "db-2", "Weight": 0}`:    true,
		`{"ServiceID": "db-2", "Percent": 100}`: false,
		`{"ServiceID": "db-1", "Percent": 99}`:  false,
		`{"Node": "n", "Weight": 0}`:            false,
	} {
		g.ok("PUT /v1/traffic/store", `{"Weights": [`+rules+`]}`)
		got := g.ok("GET /v1/shares/store", "")
		if strings.Contains(got, `named port \"replication\"`) != warns || strings.Contains(got, `named port \"sql\"`) {
			t.Errorf("%s: got %s", rules, got)
		}
	}
}

func TestZoneWithoutIPv6AffectsDualStackClients(t *testing.T) {
	in := func(zone, address string) health.Entry {
		return health.Entry{Node: new(catalog.Node), MaxOverloadPercent: 1000, Service: &catalog.Service{Address: address, Locality: &catalog.Locality{Zone: zone}}}
	}
	for _, zone := range []string{"four", "six", "elsewhere", ""} {
		got := zoneWarnings(health.Distribute([]health.Entry{in("four", "10.0.0.1"), in("six", "fd00::1")}, health.Caller{Zone: zone}))
		if len(got) != 2 || strings.Contains(got[0], "both families") || !strings.Contains(got[1], `zone "four"`) || !strings.Contains(got[1], "both families") {
			t.Errorf("for an agent in zone %q: got %q", zone, got)
		}
	}
}

func TestSharesWarnOfZonesAndRounding(t *testing.T) {
	g := newGuarded(t)
	for i := range 21 {
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": %q, "Service": {"Service": "shop", "Locality": {"Region": "r", "Zone": "z%d"}}}`,
			i, []string{"10.0.0.1", "2001:db8::1"}[i%2], i%2))
	}
	const zone, rounding, small = `zone \"z1\", where no instance has an IPv4`, "HAProxy misses these shares by 6.3", `"Weight":20,`
	for policy, want := range map[string]string{
		`{"PreferZone": true}`:                         zone,
		`{"Weights": [{"Node": "n0", "Percent": 99}]}`: rounding,
		`{"Weights": [{"Node": "n0", "Percent": 50}]}`: small,
	} {
		g.ok("PUT /v1/traffic/shop", policy)
		for _, text := range []string{zone, rounding, small} {
			if got := g.ok("GET /v1/shares/shop", ""); strings.Contains(got, text) != (text == want) {
				t.Errorf("%s: got %s; want %q in it: %t", policy, got, text, text == want)
			}
		}
	}
}
