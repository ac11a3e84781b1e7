package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
)

// allow returns an ACL rule for one name, or for a resource that has no names.
func allow(r acl.Resource, name string, access acl.Access) acl.Rule {
	return acl.Rule{Resource: r, Name: name, Access: access}
}

// need is a sample request to a route, with the ACL rules that it requires. Without those rules,
// the request must be denied, or its response must lack the text in shows.
type need struct {
	request, body string
	needs         []acl.Rule // empty if the request needs no permission
	shows         string
}

// askedRoutes returns a sample request for each method of each route.
func askedRoutes() []need {
	var (
		readNode     = allow(acl.Node, "n1", acl.Read)
		writeNode    = allow(acl.Node, "n1", acl.Write)
		readWeb      = allow(acl.Service, "web", acl.Read)
		writeWeb     = allow(acl.Service, "web", acl.Write)
		writeNew     = allow(acl.Service, "new", acl.Write)
		readSession  = allow(acl.Session, "n1", acl.Read)
		writeSession = allow(acl.Session, "n1", acl.Write)
		readQuery    = allow(acl.Query, "all-web", acl.Read)
		writeQuery   = allow(acl.Query, "all-web", acl.Write)
		readAgent    = allow(acl.Agent, "n1", acl.Read)
		writeAgent   = allow(acl.Agent, "n1", acl.Write)
		readOperator = allow(acl.Operator, "", acl.Read)
		operate      = allow(acl.Operator, "", acl.Write)
		readRules    = allow(acl.ACL, "", acl.Read)
		writeRules   = allow(acl.ACL, "", acl.Write)
		writeKey     = allow(acl.Key, "app/a", acl.Write)
	)
	needs := func(rules ...acl.Rule) []acl.Rule { return rules }
	lines := []need{
		{"GET /v1/kv/app/a", "", needs(allow(acl.Key, "app/a", acl.Read)), `"dg=="`},
		{"PUT /v1/kv/app/a", "x", needs(writeKey), ""},
		{"DELETE /v1/kv/app/a", "", needs(writeKey), ""},
		{"GET /v1/kv-batch/app/", "", nil, ""},
		{"PUT /v1/kv-batch/app/", `[{"Verb": "set", "Key": "app/a"}]`, needs(writeKey), ""},
		{"PUT /v1/txn", `[{"KV": {"Verb": "set", "Key": "app/a"}}]`, needs(writeKey), ""},
		{"PUT /v1/txn", `[{"KV": {"Verb": "get", "Key": "app/a"}}]`, needs(allow(acl.Key, "app/a", acl.Read)), `"dg=="`},
		{"PUT /v1/kv/app/a?acquire=" + someID, "x", needs(writeKey), ""},

		{"DELETE /v1/kv/app/a?lock=app/b&fence=1", "", needs(writeKey, allow(acl.Key, "app/b", acl.Read)), ""},

		{"PUT /v1/session/create", `{"NodeChecks": []}`, needs(writeSession), ""},
		{"PUT /v1/session/destroy/" + someID, "", needs(writeSession), ""},
		{"PUT /v1/session/renew/" + someID, "", needs(writeSession), ""},
		{"GET /v1/session/info/" + someID, "", needs(readSession), "held"},
		{"GET /v1/session/node/n1", "", needs(readSession), "held"},
		{"GET /v1/session/list", "", needs(readSession), "held"},
		{"GET /v1/session/locks", "", needs(allow(acl.Key, "app/lock", acl.Read)), "app/lock"},

		{"GET /v1/query", "", needs(readQuery), "all-web"},
		{"POST /v1/query", `{"Name": "new", "Service": {"Service": "web"}}`, needs(allow(acl.Query, "new", acl.Write)), ""},
		{"GET /v1/query/" + someID, "", needs(readQuery), "all-web"},
		{"PUT /v1/query/" + someID, `{"Name": "all-web", "Service": {"Service": "db"}}`, needs(writeQuery), ""},
		{"DELETE /v1/query/" + someID, "", needs(writeQuery), ""},
		{"GET /v1/query/all-web/explain", "", needs(readQuery), "all-web"},
		{"GET /v1/query/all-web/execute", "", needs(readNode, readWeb), "web-1"},

		{"PUT /v1/catalog/register", `{"Node": "n2", "Address": "10.0.0.2", "Service": {"Service": "web"}}`, needs(allow(acl.Node, "n2", acl.Write), writeWeb), ""},
		{"PUT /v1/catalog/deregister", `{"Node": "n1"}`, needs(writeNode), ""},
		{"GET /v1/catalog/datacenters", "", nil, ""},
		{"GET /v1/catalog/nodes", "", needs(readNode), "n1"},
		{"GET /v1/catalog/services", "", needs(readNode, readWeb), "web"},
		{"GET /v1/catalog/service/web", "", needs(readNode, readWeb), "web-1"},
		{"GET /v1/catalog/node/n1", "", needs(readNode), "n1"},
		{"GET /v1/catalog/node-services/n1", "", needs(readNode), "n1"},
		{"GET /v1/catalog/why/web", "", nil, ""}, // the implementation of Why authorizes the request
		{"GET /v1/health/node/n1", "", needs(readNode), "of-node"},
		{"GET /v1/health/checks/web", "", needs(readNode, readWeb), "of-web"},
		{"GET /v1/health/state/any", "", needs(readNode, readWeb), "of-web"},
		{"GET /v1/health/service/web", "", needs(readNode, readWeb), "web-1"},
		{"GET /v1/watch?health=web", "", needs(readNode, readWeb), "web-1"},
		{"GET /v1/health/overview?all", "", needs(readNode, readWeb), `"web"`},
		{"GET /v1/health/summary", "", needs(readNode, readWeb), `"web"`},

		{"GET /v1/drain-checks?node=n1&max-age=1s", "", nil, ""}, // the server authorizes; see TestRecheckACLs
		{"GET /v1/drains", "", nil, ""},                          // filtered; see TestDrainACLs
		{"POST /v1/drain-preview", `{"Node": "n1", "Force": true}`, needs(writeNode), ""},
		{"PUT /v1/drains", `{"Node": "n1", "Force": true}`, needs(writeNode), ""},
		{"DELETE /v1/drains?node=n1", "", needs(writeNode), ""},
		{"DELETE /v1/drains?service=web&id=web-1", "", needs(writeWeb), ""},

		{"GET /v1/traffic", "", nil, ""}, // filtered; see TestTrafficPolicyACLs
		{"GET /v1/traffic/web", "", needs(readWeb), ""},
		{"GET /v1/shares/web", "", nil, ""},    // filtered; see TestShares
		{"GET /v1/consumers/web", "", nil, ""}, // the server that collects them authorizes; see TestConsumersACLs
		{"POST /v1/traffic-preview/web", "{}", needs(readWeb), ""},
		{"PUT /v1/traffic/web", "{}", needs(writeWeb), ""},
		{"DELETE /v1/traffic/web", "", needs(writeWeb), ""},

		{"GET /v1/etcd/keys?prefix=a", "", needs(acl.Rule{Resource: acl.EtcdKey, Name: "a", Prefix: true, Access: acl.Read}), ""},
		{"GET /v1/etcd/key?key=a", "", needs(allow(acl.EtcdKey, "a", acl.Read)), ""},
		{"GET /v1/etcd/leases", "", needs(readOperator), ""},
		{"GET /v1/etcd/status", "", needs(readOperator), ""},
		{"GET /v1/zookeeper/children?path=/", "", needs(allow(acl.Znode, "/", acl.Read)), ""},
		{"GET /v1/zookeeper/node?path=/", "", needs(allow(acl.Znode, "/", acl.Read)), ""},
		{"GET /v1/zookeeper/sessions", "", needs(readOperator), ""},
		{"DELETE /v1/zookeeper/session/0x1", "", needs(operate), ""},
		{"GET /v1/zookeeper/status", "", needs(readOperator), ""},
		{"GET /v1/etcd/import", "", nil, ""}, // no rule suffices; see TestImportNeedsManagementToken
		{"PUT /v1/etcd/import", "", nil, ""},
		{"GET /v1/zookeeper/import", "", nil, ""},
		{"PUT /v1/zookeeper/import", "", nil, ""},
		{"GET /v1/shared-nodes", "", nil, ""}, // TestSharedNodePermissions checks its filter
		{"GET /v1/bridges", "", needs(readOperator), ""},
		{"GET /v1/bridge/a", "", needs(readOperator), ""},
		{"PUT /v1/bridge/a", `{"Format": "grpc"}`, needs(operate), ""},
		{"DELETE /v1/bridge/a", "", needs(operate), ""},

		{"GET /v1/agent/self", "", needs(readAgent), ""},
		{"GET /v1/agent/ready", "", nil, ""},
		{"GET /v1/agent/version", "", nil, ""},
		{"GET /v1/agent/members", "", needs(readNode), "n1"},
		{"GET /v1/agent/members?wan=1", "", needs(readNode), "n1"},
		{"GET /v1/agent/host", "", needs(readOperator), ""},
		{"PUT /v1/agent/join/10.0.0.2", "", needs(writeAgent), ""},
		{"PUT /v1/agent/leave", "", needs(writeAgent), ""},
		{"PUT /v1/agent/force-leave/n2", "", needs(operate), ""},
		{"PUT /v1/agent/reload", "", needs(writeAgent), ""},
		{"GET /v1/agent/monitor", "", needs(readAgent), ""},
		{"GET /v1/agent/metrics", "", needs(readAgent), ""},
		{"GET /v1/agent/metrics/history", "", needs(readAgent), ""},
		{"GET /v1/agent/metrics/stream", "", needs(readAgent), ""},
		{"PUT /v1/agent/token/default", `{"Token": "x"}`, needs(writeAgent), ""},
		{"PUT /v1/agent/maintenance?enable=true", "", needs(writeNode), ""},
		{"PUT /v1/agent/service/maintenance/web-1?enable=true", "", needs(writeWeb), ""},
		{"GET /v1/agent/services", "", needs(readWeb), "web-1"},
		{"GET /v1/agent/service/web-1", "", needs(readWeb), ""},
		{"PUT /v1/agent/service/register", `{"Name": "new"}`, needs(writeNew), ""},
		{"PUT /v1/agent/service/register", `{"Name": "new", "ID": "web-1"}`, needs(writeNew, writeWeb), ""},
		{"PUT /v1/agent/service/register", `{"Name": "new", "Check": {"CheckID": "of-web", "TTL": "10s"}}`, needs(writeNew, writeWeb), ""},
		{"PUT /v1/agent/service/deregister/web-1", "", needs(writeWeb), ""},
		{"GET /v1/agent/checks", "", needs(readWeb), "of-web"},
		{"GET /v1/agent/checks", "", needs(readNode), "of-node"},
		{"PUT /v1/agent/check/register", `{"Name": "c", "TTL": "10s"}`, needs(writeNode), ""},
		{"PUT /v1/agent/check/register", `{"Name": "c", "TTL": "10s", "ServiceID": "web-1"}`, needs(writeWeb), ""},
		{"PUT /v1/agent/check/register", `{"Name": "of-web", "TTL": "10s"}`, needs(writeNode, writeWeb), ""},
		{"PUT /v1/agent/check/deregister/of-web", "", needs(writeWeb), ""},
		{"PUT /v1/agent/check/deregister/of-node", "", needs(writeNode), ""},
		{"PUT /v1/agent/check/pass/of-web", "", needs(writeWeb), ""},
		{"PUT /v1/agent/check/warn/of-node", "", needs(writeNode), ""},
		{"PUT /v1/agent/check/fail/of-web", "", needs(writeWeb), ""},
		{"PUT /v1/agent/check/update/of-web", `{"Status": "passing"}`, needs(writeWeb), ""},
		{"GET /v1/agent/health/service/id/web-1", "", needs(readWeb), ""},
		{"GET /v1/agent/health/service/name/web", "", needs(readWeb), ""},
		{"GET /v1/agent/why/service/web-1", "", needs(readWeb), ""},
		{"GET /v1/agent/discovery-cache", "", nil, ""},            // filtered, but empty without a hold
		{"GET /v1/agent/why/dns/web.service.consul", "", nil, ""}, // the implementation of Why authorizes the request

		{"GET /v1/status/leader", "", nil, ""},
		{"GET /v1/status/peers", "", nil, ""},
		{"GET /v1/connect/ca/roots", "", nil, ""},
		{"GET /v1/agent/connect/ca/roots", "", nil, ""},
		{"GET /v1/operator/raft/configuration", "", needs(readOperator), ""},
		{"DELETE /v1/operator/raft/peer?id=x", "", needs(operate), ""},
		{"POST /v1/operator/raft/transfer-leader", "", needs(operate), ""},
		{"GET /v1/operator/autopilot/configuration", "", needs(readOperator), ""},
		{"PUT /v1/operator/autopilot/configuration", "{}", needs(operate), ""},
		{"GET /v1/operator/autopilot/health", "", needs(readOperator), ""},
		{"GET /v1/operator/autopilot/state", "", needs(readOperator), ""},
		{"GET /v1/operator/doctor", "", nil, ""}, // the Doctor authorizes, because it must also work without a leader
		{"GET /v1/operator/usage", "", needs(readOperator), ""},
		{"GET /v1/operator/migration", "", needs(readOperator), "none"},
		{"PUT /v1/operator/migration", `{"Action": "x"}`, needs(operate, writeRules), "unknown migration step"},
		{"GET /v1/operator/migration/data?objects", "", needs(operate, writeRules), `"Secret":"some"`},
		{"PUT /v1/operator/migration/data", `{"Keys": [{}]}`, needs(operate, writeRules), "without a name"},
		{"PUT /v1/operator/migration/heartbeat", "", needs(operate, writeRules), "true"},
		{"GET /v1/operator/keyring", "", needs(allow(acl.Keyring, "", acl.Read)), ""},
		{"GET /v1/snapshot", "", needs(writeRules), ""},
		{"PUT /v1/snapshot", "archive", needs(writeRules), ""},
		{"PUT /v1/snapshot/dry-run", "archive", needs(writeRules), ""},

		{"PUT /v1/acl/bootstrap", "", nil, ""}, // it succeeds once
		{"GET /v1/acl/replication", "", nil, ""},
		{"PUT /v1/acl/replication?reset", "", needs(writeRules), ""},
		{"GET /v1/acl/explain?resource=key&name=a&access=read", "", nil, ""},
		{"GET /v1/acl/explain?resource=key&name=a&access=read&accessor=" + someID, "", needs(readRules), ""},
		{"POST /v1/internal/acl/authorize", "[]", nil, ""},
		{"POST /v1/acl/login", "{}", nil, ""},
		{"POST /v1/acl/logout", "", nil, ""},
		{"GET /v1/acl/token/self", "", nil, ""},
		{"GET /v1/acl/templated-policies", "", needs(readRules), ""},
		{"GET /v1/acl/templated-policy/name/builtin/dns", "", needs(readRules), ""},
		{"POST /v1/acl/templated-policy/preview/builtin/dns", "{}", needs(readRules), ""},
		{"GET /v1/acl/policy/name/some", "", needs(readRules), ""},
		{"GET /v1/acl/role/name/some", "", needs(readRules), ""},

		{"PUT /v1/event/fire/deploy", "", needs(allow(acl.Event, "deploy", acl.Write)), ""},
		{"GET /v1/coordinate/datacenters", "", needs(readNode), "n1"},
		{"GET /v1/coordinate/nodes", "", needs(readNode), "n1"},
		{"GET /v1/coordinate/node/n1", "", needs(readNode), "n1"},
		{"PUT /v1/coordinate/update", `{"Node": "n1", "Coord": {"Vec": [0, 0, 0, 0, 0, 0, 0, 1]}}`, needs(writeNode), ""},
		{"GET /v1/event/list", "", needs(allow(acl.Event, "restart", acl.Read)), "restart"},
		{"GET /v1/catalog/connect/web", "", nil, ""},
		{"GET /v1/health/connect/web", "", nil, ""},
		{"GET /v1/health/ingress/web", "", nil, ""},
		{"GET /v1/config/service-defaults", "", nil, ""},
	}
	for _, method := range []string{"POST", "PUT", "DELETE"} {
		lines = append(lines, need{method + " /v1/operator/keyring", "", needs(allow(acl.Keyring, "", acl.Write)), ""})
	}
	for _, kind := range []struct{ many, one string }{{"policies", "policy"}, {"roles", "role"}, {"tokens", "token"}, {"auth-methods", "auth-method"}, {"binding-rules", "binding-rule"}} {
		body := "{}"
		if kind.one == "policy" || kind.one == "role" {
			body = `{"Name": "x"}`
		}
		lines = append(lines, need{"GET /v1/acl/" + kind.many, "", needs(readRules), ""}, need{"PUT /v1/acl/" + kind.one, body, needs(writeRules), ""},
			need{"GET /v1/acl/" + kind.one + "/" + someID, "", needs(readRules), ""}, need{"PUT /v1/acl/" + kind.one + "/" + someID, body, needs(writeRules), ""},
			need{"DELETE /v1/acl/" + kind.one + "/" + someID, "", needs(writeRules), ""})
	}
	return lines
}

// someID is the ID of a policy, of a role and of a token in these tests.
const someID = "11111111-2222-4333-8444-000000000001"

// TestEveryRouteNeedsItsRight requests every route in three ways: without a token, with all
// permissions except one that the route requires, and with only the required permissions.
func TestEveryRouteNeedsItsRight(t *testing.T) {
	tried := map[string]bool{}
	for _, line := range askedRoutes() {
		g := newGuarded(t)
		g.http.Drain() // make streams end as soon as they have begun
		method, target, _ := strings.Cut(line.request, " ")
		path, _, _ := strings.Cut(target, "?")
		rt, _ := g.http.match(path)
		if rt == nil {
			t.Fatalf("%s: there is no such route", line.request)
		}
		tried[method+" "+rt.pattern] = true
		sees := func(token string) bool {
			w := g.ask(token, line.request, line.body)
			return w.Code != http.StatusForbidden && w.Code != http.StatusConflict && strings.Contains(w.Body.String(), line.shows)
		}
		if len(line.needs) == 0 {
			if w := g.ask("", line.request, line.body); strings.Contains(w.Body.String(), "lacks permission") {
				t.Errorf("%s: nobody may ask: %s", line.request, w.Body)
			}
			continue
		}
		if sees("") {
			t.Errorf("%s: everybody may ask", line.request)
		}
		for i, missing := range line.needs {
			token := g.grant(everythingBut(missing)...)
			if sees(token) {
				t.Errorf("%s %s: %s is not needed", line.request, line.body, missing)
			}
			w, want := g.ask(token, line.request, line.body), fmt.Sprintf("token with AccessorID '%s' lacks permission '%s:%s'", token, missing.Resource, missing.Access)
			if (w.Code == http.StatusForbidden || w.Code == http.StatusConflict) && !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s: without right %d: got %d %s, want %s", line.request, i, w.Code, w.Body, want)
			}
		}
		if token := g.grant(line.needs...); !sees(token) {
			w := g.ask(token, line.request, line.body)
			t.Errorf("%s %s: with %v: got %d %s", line.request, line.body, line.needs, w.Code, w.Body)
		}
	}
	for _, rt := range routes() {
		for _, v := range rt.verbs {
			// Every method needs a sample request, unless it is not implemented or needs no
			// permission.
			if name := v.method + " " + rt.pattern; !tried[name] && !later501(v) && v.rule.decidedBy != deciderNone {
				t.Errorf("%s is not asked by this test", name)
			}
		}
	}
}

// TestDenialHidesStoredNames requests an instance and its check by ID. The denial names their service only to a token that may read it.
func TestDenialHidesStoredNames(t *testing.T) {
	g := newGuarded(t)
	blind := g.grant(allow(acl.Service, "new", acl.Write), allow(acl.Node, "n1", acl.Write))
	reader := g.grant(allow(acl.Service, "new", acl.Write), allow(acl.Node, "n1", acl.Write), allow(acl.Service, "web", acl.Read))
	for _, c := range []struct{ request, body string }{
		{"GET /v1/agent/service/web-1", ""},
		{"GET /v1/agent/health/service/id/web-1", ""},
		{"PUT /v1/agent/service/deregister/web-1", ""},
		{"PUT /v1/agent/service/maintenance/web-1?enable=true", ""},
		{"PUT /v1/agent/service/register", `{"ID": "web-1", "Name": "new"}`},
		{"PUT /v1/agent/check/pass/of-web", ""},
		{"PUT /v1/agent/check/update/of-web", `{"Status": "passing"}`},
		{"PUT /v1/agent/check/register", `{"ID": "of-web", "Name": "x", "TTL": "1m"}`},
		{"PUT /v1/agent/check/register", `{"Name": "x", "ServiceID": "web-1", "TTL": "1m"}`},
	} {
		if w := g.ask(blind, c.request, c.body); w.Code != http.StatusForbidden || strings.Contains(w.Body.String(), "web") {
			t.Errorf("%s %s: got %d %s, want a denial without the service", c.request, c.body, w.Code, w.Body)
		}
		if w := g.ask(reader, c.request, c.body); strings.HasPrefix(c.request, "PUT") && !strings.Contains(w.Body.String(), `'service:write' on "web"`) {
			t.Errorf("%s %s: got %d %s, want a denial with the service", c.request, c.body, w.Code, w.Body)
		}
	}
	if w := g.ask(blind, "PUT /v1/agent/service/register", `{"ID": "web-1", "Name": "web"}`); !strings.Contains(w.Body.String(), `on "web"`) {
		t.Errorf("got %d %s, want a denial with the name that the request contains", w.Code, w.Body)
	}
}

// later501 reports whether a method is unimplemented, although its rule leaves authorization to the
// handler or a server.
func later501(v verb) bool {
	return fmt.Sprintf("%p", v.serve) == fmt.Sprintf("%p", handler(unimplemented)) && (v.rule.decidedBy == deciderServer || v.rule.decidedBy == deciderHandler)
}

// everythingBut returns rules that grant write access to everything, except that the name in the
// given rule gets one level less access than that rule grants.
func everythingBut(one acl.Rule) []acl.Rule {
	var out []acl.Rule
	for _, name := range acl.ResourceNames() {
		r, _ := acl.ResourceNamed(name)
		if r != one.Resource || r.Named() {
			out = append(out, acl.Rule{Resource: r, Prefix: r.Named(), Access: acl.Write})
		}
	}
	one.Access = map[acl.Access]acl.Access{acl.Read: acl.Deny, acl.Write: acl.Read}[one.Access]
	return append(out, one)
}

func TestARouteWithoutARightIsRefused(t *testing.T) {
	h := newMocks().handler(t)
	err := h.add(route{pattern: "/v1/new", verbs: []verb{{method: "GET", serve: agentSelf}}})
	if err == nil || !strings.Contains(err.Error(), "GET /v1/new has no ACL rule") {
		t.Errorf("got %v", err)
	}
	if slices.ContainsFunc(routes(), func(rt route) bool { return len(rt.verbs) == 0 }) {
		t.Error("a route has no method")
	}
}
