package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// query creates a prepared query and returns its ID.
func (g *guarded) query(body string) string {
	g.t.Helper()
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(g.ok("POST /v1/query", body)), &created); err != nil || len(created.ID) != uuidLength {
		g.t.Fatalf("created %+v, %v", created, err)
	}
	return created.ID
}

// TestQueriesAsTheyWereAskedFor creates prepared queries, reads them back, and changes them.
func TestQueriesAsTheyWereAskedFor(t *testing.T) {
	g := newGuarded(t)
	const everything = `"Name":"full","Session":"","Token":"t","Template":{"Type":"","Regexp":"","RemoveEmptyTags":false},"Service":{"Service":"db","SamenessGroup":"","Failover":{"NearestN":0,"Datacenters":null,"Targets":[{"Datacenter":"dc2","Peer":"","Partition":"","Namespace":""}],"SkipLocalDatacenter":true},"OnlyPassing":true,"IgnoreCheckIDs":["disk"],"Near":"_agent","Tags":["a","!b"],"NodeMeta":{"rack":"1"},"ServiceMeta":{"env":"prod"},"Connect":false,"Peer":"","IncludeAll":false},"DNS":{"TTL":"30s"}`
	full := g.query("{" + everything + "}")
	if got := g.ok("GET /v1/query/"+full, ""); !strings.Contains(got, `[{"ID":"`+full+`",`+everything+`,"CreateIndex":`) {
		t.Errorf("read as %s", got)
	}
	g.ok("PUT /v1/query/"+full, `{"ID": "ignored", "Name": "other", "Service": {"Service": "web", "Tags": []}}`)
	if got := g.ok("GET /v1/query/"+strings.ToUpper(full), ""); !strings.Contains(got, `"Name":"other"`) || !strings.Contains(got, `"IgnoreCheckIDs":null,"Near":"","Tags":[],`) {
		t.Errorf("after the change it is %s", got)
	}
	g.query(`{"Name": "FULL", "Service": {"Service": "web"}}`) // the name is free again
	g.ok("DELETE /v1/query/"+full, "")
	if got := g.ok("GET /v1/query", ""); strings.Contains(got, full) || !strings.Contains(got, `"Name":"FULL"`) {
		t.Errorf("after the deletion there are %s", got)
	}
}

// TestRefusedQueries checks the error messages for invalid prepared query requests.
func TestRefusedQueries(t *testing.T) {
	g := newGuarded(t)
	const none = "11111111-2222-4333-8444-555555555533"
	template := g.query(`{"Name": "t-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.suffix}"}}`)
	g.query(`{"Name": "grow-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "` + strings.Repeat("${name.full}", 100) + `"}}`)
	create := func(rest string) string { return `{"Name": "x", "Service": {"Service": "web"}, ` + rest + `}` }
	filled := func(service string) string {
		return `{"Name": "x-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "` + service + `"}}`
	}
	expression := func(e string) string {
		return create(`"Template": {"Type": "name_prefix_match", "Regexp": "` + e + `"}`)
	}
	const failed = "raft apply failed: failed compiling template: "
	for _, c := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"POST /v1/query", create(`"ID": "` + none + `"`), 500, "ID must be empty when creating a new prepared query"},
		{"POST /v1/query", `{"Name": "ALL-web", "Service": {"Service": "web"}}`, 500, "raft apply failed: name 'ALL-web' aliases an existing query name"},
		{"POST /v1/query", create(`"Session": "zz"`), 500, `raft apply failed: invalid session "zz"`},
		{"POST /v1/query", create(`"Token": "<hidden>"`), 500, "Invalid prepared query: Bad Token '<hidden>', it looks like a query definition with a redacted token was submitted"},
		{"POST /v1/query", `{"Name": "x"}`, 500, "Invalid prepared query: Must provide a Service name to query"},
		{"POST /v1/query", `{"Service": {"Service": "web"}}`, 500, "Invalid prepared query: Must be bound to a session"},
		{"POST /v1/query", create(`"DNS": {"TTL": "soon"}`), 500, `Invalid prepared query: Bad DNS TTL 'soon': time: invalid duration "soon"`},
		{"POST /v1/query", create(`"DNS": {"TTL": "-1s"}`), 500, "Invalid prepared query: DNS TTL '-1000000000', must be >=0"},
		{"POST /v1/query", `{"Name": "x", "Service": {"Service": "web", "Failover": {"NearestN": -1}}}`, 500, "Invalid prepared query: Bad NearestN '-1', must be >= 0"},
		{"POST /v1/query", `{"Name": "x", "Service": {"Service": "web", "Failover": {"NearestN": 1, "Targets": [{"Datacenter": "dc2"}]}}}`, 500, "Invalid prepared query: Targets cannot be populated with NearestN or Datacenters"},
		{"POST /v1/query", create(`"Colour": "green"`), 400, `Request decode failed: json: unknown field "Colour"`},
		{"POST /v1/query", create(`"Template": {"Type": "magic"}`), 500, failed + "Bad Template.Type 'magic'"},
		{"POST /v1/query", expression("("), 500, failed + "Bad Regexp: error parsing regexp: missing closing ): `(`"},
		{"POST /v1/query", expression(strings.Repeat("a", 1025)), 500, failed + "Bad Regexp: it has 1025 bytes; the limit is 1024"},
		{"POST /v1/query", expression("a{1000}b{1000}c{1000}"), 500, failed + "Bad Regexp: it expands to 3002 instructions; the limit is 2000"},
		{"POST /v1/query", filled("${match("), 500, failed + "Bad format '${match(' in Service.Service: parse error at 1:9: expected expression but found end of string"},
		{"POST /v1/query", filled("a${secret}"), 500, failed + `Bad format 'a${secret}' in Service.Service: parse error at 1:4: unknown variable "secret": use name.full, name.prefix, name.suffix, agent.segment or match(N)`},
		{"POST /v1/query", filled(strings.Repeat("x", 17000)), 500, "Invalid prepared query: it has 17023 bytes; the limit is 16384"},
		{"POST /v1/query", `{"Name": "` + strings.Repeat("x", 1025) + `", "Service": {"Service": "web"}}`, 500, "Invalid prepared query: its name has 1025 bytes; the limit is 1024"},
		{"GET /v1/query/" + none, "", 404, "Query not found"},
		{"GET /v1/query/hello", "", 500, "failed prepared query lookup: index error: UUID must be 36 characters"},
		{"PUT /v1/query/hello", create(`"Token": ""`), 500, "Prepared Query lookup failed: failed prepared query lookup: index error: UUID must be 36 characters"},
		{"PUT /v1/query/" + none, create(`"Token": ""`), 500, "Cannot modify non-existent prepared query: '" + none + "'"},
		{"DELETE /v1/query/" + none, "", 500, "Cannot modify non-existent prepared query: '" + none + "'"},
		{"GET /v1/query/nope/execute", "", 404, "Query not found"},
		{"GET /v1/query/nope/explain", "", 404, "Query not found"},
		{"GET /v1/query/all-web/execute?limit=many", "", 500, `Bad limit: strconv.Atoi: parsing "many": invalid syntax`},
		{"GET /v1/query/" + template + "/execute", "", 500, "prepared query templates can only be resolved up by name, not by ID"},
		{"GET /v1/query/" + template + "/explain", "", 500, "prepared query templates can only be resolved up by name, not by ID"},
		{"GET /v1/query/" + strings.Repeat("x", 1025) + "/execute", "", 500, "the name of a prepared query has 1025 bytes; the limit is 1024"},
		{"GET /v1/query/grow-" + strings.Repeat("x", 995) + "/execute", "", 500, "cannot render the template 'grow-' for a name of 1000 bytes: the result exceeds the limit of 16384 bytes"},
	} {
		if w := g.ask(root, c.request, c.body); w.Code != c.status || w.Body.String() != c.want {
			t.Errorf("%.60s %.120s: got %d %s, want %d %s", c.request, c.body, w.Code, w.Body, c.status, c.want)
		}
	}
}

// TestTheWorstExpressionEnds matches the longest allowed name against a regular expression that a
// backtracking engine would never finish.
func TestTheWorstExpressionEnds(t *testing.T) {
	g := newGuarded(t)
	g.query(`{"Name": "a", "Template": {"Type": "name_prefix_match", "Regexp": "^(a?){300}a{300}(a*)*(b|a*)*$"}, "Service": {"Service": "x${match(0)}"}}`)
	began := time.Now()
	g.ok("GET /v1/query/"+strings.Repeat("a", 1023)+"!/execute", "")
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("it took %v", took)
	}
}

// TestExecute executes prepared queries over instances on four nodes, two of which have network
// coordinates.
func TestExecute(t *testing.T) {
	g := newGuarded(t)
	for i, c := range []struct{ tags, meta, status string }{
		{`"primary", "new"`, `{"env": "prod"}`, "passing"}, {`"replica", "old"`, `{}`, "warning"}, {`"replica"`, `{}`, "critical"}, {``, `{}`, "passing"},
	} {
		g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "q%[1]d", "Address": "10.8.0.%[1]d", "NodeMeta": {"rack": "%[1]d"}, "Service": {"ID": "s%[1]d", "Service": "shop", "Tags": [%[2]s], "Meta": %[3]s}, "Check": {"CheckID": "up", "ServiceID": "s%[1]d", "Status": "%[4]s"}}`, i, c.tags, c.meta, c.status))
	}
	for node, height := range map[string]string{"q0": "0.5", "q1": "0.1", "n1": "0.1"} {
		g.ok("PUT /v1/coordinate/update", `{"Node": "`+node+`", "Coord": {"Vec": [0,0,0,0,0,0,0,0], "Error": 1, "Height": `+height+`}}`)
	}
	for _, c := range []struct {
		name, service, parameters string
		sorted                    bool
		want                      string
	}{
		{"all", ``, "", false, "s0 s1 s3"},
		{"only passing", `, "OnlyPassing": true`, "", false, "s0 s3"},
		{"without a check", `, "OnlyPassing": true, "IgnoreCheckIDs": ["up"]`, "", false, "s0 s1 s2 s3"},
		{"a tag in capitals", `, "Tags": ["REPLICA"]`, "", false, "s1"},
		{"not a tag", `, "Tags": ["!old", "!primary"]`, "", false, "s3"},
		{"metadata of the node", `, "NodeMeta": {"rack": "1"}`, "", false, "s1"},
		{"metadata of the instance", `, "ServiceMeta": {"env": "prod"}`, "", false, "s0"},
		{"near to a node and the unknown last", `, "Near": "q0"`, "", true, "s0 s1 s3"},
		{"near to the agent", `, "Near": "_agent"`, "", true, "s1 s0 s3"},
		{"near to who asks", `, "Near": "_ip"`, "?limit=1", true, "s3"},
		{"near by the parameter", `, "Near": "q0"`, "?near=q1", true, "s1 s0 s3"},
		{"near to nobody", `, "Near": "nobody"`, "", false, "s0 s1 s3"},
		{"near with a limit", `, "Near": "q0"`, "?limit=2", true, "s0 s1"},
		{"not here", `, "Failover": {"SkipLocalDatacenter": true, "Datacenters": ["dc2"]}`, "", false, ""},
		{"elsewhere if there is none here", `, "Failover": {"Datacenters": ["dc2"]}`, "", false, "s0 s1 s3"},
		{"in the mesh", `, "Connect": true`, "", false, ""},
	} {
		g.query(`{"Name": "` + c.name + `", "Service": {"Service": "shop"` + c.service + `}}`)
		w := do(t, g.http, "GET /v1/query/"+strings.ReplaceAll(c.name, " ", "%20")+"/execute"+c.parameters, "",
			"X-Consul-Token", root, "X-Forwarded-For", "10.8.0.3, 10.8.0.1")
		var found struct {
			Service, Datacenter string
			Failovers           int
			Nodes               []struct{ Service struct{ ID string } }
		}
		if err := json.Unmarshal(w.Body.Bytes(), &found); err != nil || found.Service != "shop" || found.Datacenter != "dc1" || found.Failovers != 0 || found.Nodes == nil {
			t.Errorf("%s: %s, %v", c.name, w.Body, err)
		}
		var ids []string
		for _, n := range found.Nodes {
			ids = append(ids, n.Service.ID)
		}
		if !c.sorted {
			slices.Sort(ids)
		}
		if got := strings.Join(ids, " "); got != c.want {
			t.Errorf("%s: found %s, want %s", c.name, got, c.want)
		}
	}
}

// TestTemplates looks up names that match prepared query templates.
func TestTemplates(t *testing.T) {
	g := newGuarded(t)
	for _, body := range []string{
		`{"Name": "geo-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${ name.suffix }", "Tags": ["$${x}", "${name.prefix}$"], "NodeMeta": {"${name.full}": "${name.full}${agent.segment}"}}}`,
		`{"Name": "geo-db", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "database"}}`,
		`{"Name": "geo-db-1", "Service": {"Service": "exact"}}`,
		`{"Name": "re-", "Template": {"Type": "name_prefix_match", "Regexp": "^re-(.*)-([^-]+)$", "RemoveEmptyTags": true}, "Service": {"Service": "${match(1)}", "Tags": ["${match(2)}", "${match(7)}", "x"], "Failover": {"Datacenters": ["${match(0)}"]}}}`,
	} {
		g.query(body)
	}
	for _, c := range []struct{ name, want string }{
		{"geo-web", `"Service":"web" "Tags":["${x}","geo-$"] "NodeMeta":{"${name.full}":"geo-web"} "Name":"geo-"`},
		{"GEO-web", `"Service":"GEO-web"`}, // the beginning is cut off in its own letter case
		{"geo-DB-2", `"Service":"database"`},
		{"geo-db-1", `"Service":"exact"`},
		{"geo-db-12", `"Service":"database"`},
		{"re-web-eu-live", `"Service":"web-eu" "Tags":["live","x"] "Datacenters":["re-web-eu-live"]`},
		{"re-nothing", `"Service":"" "Tags":["x"]`},
		{"all-web", `"Service":"web"`},
	} {
		got := g.ok("GET /v1/query/"+c.name+"/explain", "")
		for want := range strings.FieldsSeq(c.want) {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", c.name, got, want)
			}
		}
	}
	if got := g.ok("GET /v1/query/re-nothing/execute", ""); !strings.Contains(got, `"Nodes":[]`) {
		t.Errorf("a query for no service finds %s", got)
	}
	g.query(`{"Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.full}"}}`)
	if got := g.ok("GET /v1/query/db/execute", ""); !strings.Contains(got, `"db-1"`) {
		t.Errorf("the template for all names finds %s", got)
	}
}

// TestAQueryEndsWithItsSession checks that a prepared query without a name is deleted when its
// session is destroyed.
func TestAQueryEndsWithItsSession(t *testing.T) {
	g := newGuarded(t)
	session := g.create(`{"NodeChecks": []}`)
	id := g.query(`{"Session": "` + session + `", "Service": {"Service": "web"}}`)
	if got := g.ok("GET /v1/query/"+id+"/execute", ""); !strings.Contains(got, `"web-1"`) {
		t.Errorf("it finds %s", got)
	}
	g.ok("PUT /v1/session/destroy/"+session, "")
	if w := g.ask(root, "GET /v1/query/"+id, ""); w.Code != 404 {
		t.Errorf("after the end of its session: %d %s", w.Code, w.Body)
	}
}
