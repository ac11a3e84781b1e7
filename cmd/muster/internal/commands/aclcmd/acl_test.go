package aclcmd

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const (
	accessor = "2bd2e8b1-0000-4000-8000-000000000001"
	policyID = "35b8ecb0-0000-4000-8000-000000000001"
	roleID   = "7c11d4a2-0000-4000-8000-000000000001"
)

const tokenAnswer = `{"AccessorID":"` + accessor + `","SecretID":"5ec2e7ab-0000-4000-8000-000000000001","Description":"web servers",
 "Local":false,"CreateTime":"2026-08-01T10:00:00Z","ExpirationTime":"2026-08-02T10:00:00Z","Hash":"AQI=","CreateIndex":7,"ModifyIndex":9,
 "Policies":[{"ID":"` + policyID + `","Name":"web"}],"Roles":[{"ID":"` + roleID + `","Name":"ops"}],
 "ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc1","dc2"]},{"ServiceName":"db"}],
 "NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],
 "TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"api"}},{"TemplateName":"builtin/dns"}]}`

const policyAnswer = `{"ID":"` + policyID + `","Name":"web","Description":"for web","Rules":"service \"web\" {\n\tpolicy = \"write\"\n}\n",
 "Datacenters":["dc1"],"Hash":"AQI=","CreateIndex":7,"ModifyIndex":9}`

const roleAnswer = `{"ID":"` + roleID + `","Name":"ops","Description":"","Policies":[{"ID":"` + policyID + `","Name":"web"}],"CreateIndex":7,"ModifyIndex":9}`

var tokenBlock = []string{
	"AccessorID:       " + accessor,
	"SecretID:         5ec2e7ab-0000-4000-8000-000000000001",
	"Description:      web servers",
	"Local:            false",
	"Create Time:      2026-08-01 10:00:00 +0000 UTC",
	"Expiration Time:  2026-08-02 10:00:00 +0000 UTC",
}

var grantsBlock = []string{
	"Policies:", "   " + policyID + " - web",
	"Roles:", "   " + roleID + " - ops",
	"Service Identities:", "   web (Datacenters: dc1, dc2)", "   db (Datacenters: all)",
	"Node Identities:", "   n1 (Datacenter: dc1)",
	"Templated Policies:", "   builtin/service (Name: api, Datacenters: all)", "   builtin/dns (Datacenters: all)",
}

var policyBlock = clitest.Lines(
	"ID:           "+policyID,
	"Name:         web",
	"Description:  for web",
	"Datacenters:  dc1",
	"Rules:", `service "web" {`, "\tpolicy = \"write\"", "}",
)

var roleBlock = clitest.Lines("ID:           "+roleID, "Name:         ops", "Description:", "Policies:", "   "+policyID+" - web")

// aclResponses are the responses of an agent with one ACL object of each kind.
var aclResponses = map[string]clitest.Response{
	"PUT /v1/acl/bootstrap":                    {Body: tokenAnswer},
	"GET /v1/acl/tokens":                       {Body: "[" + tokenAnswer + "," + strings.ReplaceAll(tokenAnswer, "2bd2", "2bf3") + "]"},
	"GET /v1/acl/token/self":                   {Body: tokenAnswer},
	"PUT /v1/acl/token":                        {Body: tokenAnswer},
	"GET /v1/acl/token/" + accessor:            {Body: tokenAnswer},
	"PUT /v1/acl/token/" + accessor:            {Body: tokenAnswer},
	"DELETE /v1/acl/token/" + accessor:         {Body: "true"},
	"PUT /v1/acl/token/" + accessor + "/clone": {Body: tokenAnswer},
	"GET /v1/acl/token/" + accessor + "?expanded=true": {Body: strings.TrimSuffix(tokenAnswer, "}") + `,"ResolvedByAgent":"n1",
		"AgentACLDefaultPolicy":"deny","AgentACLDownPolicy":"extend-cache","ExpandedRoles":[` + roleAnswer + `],"ExpandedPolicies":[` + policyAnswer + `]}`},

	"GET /v1/acl/policies":              {Body: "[" + policyAnswer + "]"},
	"GET /v1/acl/policy/name/web":       {Body: policyAnswer},
	"GET /v1/acl/policy/name/nope":      {Status: 404, Body: "Requested policy does not exist: ACL not found"},
	"GET /v1/acl/policy/" + policyID:    {Body: policyAnswer},
	"PUT /v1/acl/policy":                {Body: policyAnswer},
	"PUT /v1/acl/policy/" + policyID:    {Body: policyAnswer},
	"DELETE /v1/acl/policy/" + policyID: {Body: "true"},

	"GET /v1/acl/roles":             {Body: "[" + roleAnswer + "]"},
	"GET /v1/acl/role/name/ops":     {Body: roleAnswer},
	"GET /v1/acl/role/" + roleID:    {Body: roleAnswer},
	"PUT /v1/acl/role":              {Body: roleAnswer},
	"PUT /v1/acl/role/" + roleID:    {Body: roleAnswer},
	"DELETE /v1/acl/role/" + roleID: {Body: "true"},

	"GET /v1/acl/templated-policies":                        {Body: `{"builtin/service":{},"builtin/dns":{}}`},
	"GET /v1/acl/templated-policy/name/builtin/service":     {Body: `{"TemplateName":"builtin/service","Schema":"{\"properties\": {\"name\": {}}}","Template":"service","Description":"for services"}`},
	"GET /v1/acl/templated-policy/name/builtin/dns":         {Body: `{"TemplateName":"builtin/dns","Schema":"{\"properties\": {}}","Template":"dns","Description":"for DNS"}`},
	"POST /v1/acl/templated-policy/preview/builtin/service": {Body: policyAnswer},

	"PUT /v1/agent/token/agent":          {},
	"PUT /v1/agent/token/agent_recovery": {},
}

func TestACL(t *testing.T) {
	rules, secret := clitest.WriteFile(t, "web.hcl", `key "a" {}`), clitest.WriteFile(t, "secret", "s3\n")
	templates := clitest.WriteFile(t, "templates.hcl", `TemplatedPolicy "builtin/service" { Name = "api" } TemplatedPolicy "builtin/dns" {}`)
	stdout := func(lists ...[]string) clitest.Want {
		var all []string
		for _, l := range lists {
			all = append(all, l...)
		}
		return clitest.Want{Out: clitest.Lines(all...)}
	}
	token := stdout(tokenBlock, grantsBlock)
	failed := func(text string) clitest.Want { return clitest.Want{Err: text, Code: 1} }
	for _, test := range []struct {
		name      string
		line      string // _ stands for a space within an argument
		stdin     string
		want      clitest.Want
		requested string // expected fields of the last request body
	}{
		{name: "bootstrap", line: "bootstrap", want: token},
		{name: "bootstrap with a secret in a file", line: "bootstrap " + secret, want: token, requested: `{"BootstrapSecret":"s3"}`},
		{name: "bootstrap with a secret from a pipe", line: "bootstrap -", stdin: "s4\n", want: token, requested: `{"BootstrapSecret":"s4"}`},
		{name: "bootstrap with an empty pipe", line: "bootstrap -", want: failed("standard input contains no secret")},

		{name: "read a token", line: "token read -accessor-id=" + accessor, want: token},
		{name: "read a token by its beginning", line: "token read -id=2BD", want: token},
		{name: "read one of two tokens", line: "token read -id=2b", want: failed("2 token IDs have the prefix \"2b\", including " + accessor)},
		{name: "read none of the tokens", line: "token read -id=3", want: failed(`no token has the ID prefix "3"`)},
		{name: "read what is no token", line: "token read -id=../policies", want: failed("expected hexadecimal digits and hyphens")},
		{name: "read no token", line: "token read", want: failed("-accessor-id is required")},
		{name: "read the own token", line: "token read -self", want: token},
		{name: "read a token with indexes", line: "token read -self -meta",
			want: stdout(tokenBlock, []string{"Hash:             0102", "Create Index:     7", "Modify Index:     9"}, grantsBlock)},
		{name: "read a token with its rules", line: "token read -id=2bd -expanded", want: stdout(tokenBlock, grantsBlock, []string{
			"Resolved By:      n1", "Default Policy:   deny", "Down Policy:      extend-cache", "",
			"Role ops:", "   ID:           " + roleID, "   Name:         ops", "   Description:", "   Policies:", "      " + policyID + " - web", "",
			"Policy web:", "   ID:           " + policyID, "   Name:         web", "   Description:  for web", "   Datacenters:  dc1",
			"   Rules:", `   service "web" {`, "   \tpolicy = \"write\"", "   }",
		})},
		{name: "list tokens", line: "token list", want: clitest.Want{
			Out: token.Out + "\n" + strings.ReplaceAll(token.Out, accessor, strings.ReplaceAll(accessor, "2bd2", "2bf3"))}},
		{name: "a token in another form", line: "token read -self -format=xml", want: failed(`not "xml"`)},
		{name: "make a token", want: token,
			line: "token create -description=x -policy-id=35 -policy-name=a -role-name=b -service-identity=web:dc1,dc2 -node-identity=n1:dc1 " +
				"-templated-policy=builtin/service -var=name:api -expires-ttl=1h -local -secret=@" + secret,
			requested: `{"Description":"x","SecretID":"s3","Local":true,"ExpirationTTL":3600000000000,"AccessorID":"","CreateIndex":0,"ModifyIndex":0,
				"CreateTime":"0001-01-01T00:00:00Z","Policies":[{"ID":"` + policyID + `","Name":""},{"ID":"","Name":"a"}],"Roles":[{"ID":"","Name":"b"}],
				"ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc1","dc2"]}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],
				"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"api"}}]}`},
		{name: "make a token by a file", line: "token create -templated-policy-file=" + templates, want: token,
			requested: `{"Description":"","SecretID":"","Local":false,"AccessorID":"","CreateIndex":0,"ModifyIndex":0,"CreateTime":"0001-01-01T00:00:00Z",
				"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"api"}},{"TemplateName":"builtin/dns"}]}`},
		{name: "make a token with half an identity", line: "token create -node-identity=n1", want: failed(`"n1" is not of the form NAME:DATACENTER`)},
		{name: "make a token with a variable that is not there", line: "token create -templated-policy=x -var=size:9", want: failed(`unknown variable "size"`)},
		{name: "make a token from what has no templates", line: "token create -templated-policy-file=" + rules, want: failed(`expected TemplatedPolicy "name" { Name = "value" }, found "key"`)},
		{name: "change a token", line: "token update -id=2bd -description= -policy-name=a -role-name= -append-service-identity=db -append-service-identity=x", want: token,
			requested: `{"Description":"","Policies":[{"ID":"","Name":"a"}],"ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc1","dc2"]},{"ServiceName":"db"},{"ServiceName":"x"}]}`},
		{name: "change a token as one used to", line: "token update -id=2bd -merge-policies -policy-name=a", want: token,
			requested: `{"Description":"web servers","Policies":[{"ID":"` + policyID + `","Name":"web"},{"ID":"","Name":"a"}]}`},
		{name: "change a token both ways", line: "token update -id=2bd -policy-name=a -append-policy-name=b", want: failed("both replace and append")},
		{name: "clone a token", line: "token clone -id=2bd -description=next", want: token, requested: `{"Description":"next"}`},
		{name: "delete a token", line: "token delete -accessor-id=2bd", want: clitest.Want{Out: `Token "` + accessor + `" deleted successfully` + "\n"}},

		{name: "make a policy", line: "policy create -name=web -description=x -valid-datacenter=dc1 -rules=@" + rules, want: clitest.Want{Out: policyBlock},
			requested: `{"ID":"","Name":"web","Description":"x","Rules":"key \"a\" {}","Datacenters":["dc1"],"Hash":null,"CreateIndex":0,"ModifyIndex":0}`},
		{name: "make a policy without a name", line: "policy create", want: failed("-name is required")},
		{name: "read a policy", line: "policy read -name=web", want: clitest.Want{Out: policyBlock}},
		{name: "read a policy by its beginning", line: "policy read -id=35b", want: clitest.Want{Out: policyBlock}},
		{name: "read a policy that is not there", line: "policy read -name=nope", want: failed(`cannot read the policy "nope": not found`)},
		{name: "list policies", line: "policy list", want: clitest.Want{Out: clitest.Lines(
			"web:", "   ID:           "+policyID, "   Description:  for web", "   Datacenters:  dc1")}},
		{name: "change a policy", line: "policy update -name=web -description=", want: clitest.Want{Out: policyBlock},
			requested: `{"Name":"web","Description":"","Datacenters":["dc1"],"Rules":"service \"web\" {\n\tpolicy = \"write\"\n}\n"}`},
		{name: "replace a policy", line: "policy update -id=35b -name=next -no-merge", want: clitest.Want{Out: policyBlock},
			requested: `{"Name":"next","Description":"","Datacenters":null,"Rules":""}`},
		{name: "delete a policy", line: "policy delete -name=web", want: clitest.Want{Out: `Policy "` + policyID + `" deleted successfully` + "\n"}},

		{name: "make a role", line: "role create -name=ops -policy-id=35b", want: clitest.Want{Out: roleBlock},
			requested: `{"ID":"","Name":"ops","Description":"","Policies":[{"ID":"` + policyID + `","Name":""}],"Hash":null,"CreateIndex":0,"ModifyIndex":0}`},
		{name: "read a role", line: "role read -id=7c", want: clitest.Want{Out: roleBlock}},
		{name: "list roles", line: "role list", want: clitest.Want{Out: clitest.Lines(
			"ops:", "   ID:           "+roleID, "   Description:", "   Policies:", "      "+policyID+" - web")}},
		{name: "change a role", line: "role update -name=ops -policy-name=web -policy-name=b", want: clitest.Want{Out: roleBlock},
			requested: `{"Name":"ops","Policies":[{"ID":"` + policyID + `","Name":"web"},{"ID":"","Name":"b"}]}`},
		{name: "replace a role", line: "role update -name=ops -policy-name=b -no-merge", want: clitest.Want{Out: roleBlock}, requested: `{"Name":"ops","Policies":[{"ID":"","Name":"b"}]}`},
		{name: "delete a role", line: "role delete -name=ops", want: clitest.Want{Out: `Role "` + roleID + `" deleted successfully` + "\n"}},

		{name: "list templated policies", line: "templated-policy list", want: clitest.Want{Out: "builtin/dns\nbuiltin/service\n"}},
		{name: "read a templated policy", line: "templated-policy read -name=builtin/service", want: clitest.Want{Out: clitest.Lines(
			"Name:         builtin/service", "Description:  for services", "Variables:    name", "Rules:", "service")}},
		{name: "read one without variables", line: "templated-policy read -name=builtin/dns", want: clitest.Want{Out: clitest.Lines(
			"Name:         builtin/dns", "Description:  for DNS", "Variables:    none", "Rules:", "dns")}},
		{name: "fill in a templated policy", line: "templated-policy preview -name=builtin/service -var=name:web", want: clitest.Want{Out: policyBlock}, requested: `{"Name":"web"}`},

		{name: "set a token of the agent", line: "set-agent-token agent s1", want: clitest.Want{Out: "ACL token \"agent\" set successfully\n"}, requested: `{"Token":"s1"}`},
		{name: "set it by a file", line: "set-agent-token recovery @" + secret, want: clitest.Want{Out: "ACL token \"recovery\" set successfully\n"}, requested: `{"Token":"s3"}`},
		{name: "set it by a pipe", line: "set-agent-token agent -", stdin: "s4\n", want: clitest.Want{Out: "ACL token \"agent\" set successfully\n"}, requested: `{"Token":"s4"}`},
		{name: "set a token that is not there", line: "set-agent-token agnet s1", want: failed(`unknown token type "agnet"`)},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, aclResponses)
			t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
			runLine(test.stdin, append([]string{"acl"}, strings.Fields(test.line)...)...).Check(t, test.want)
			if test.requested != "" {
				containsJSON(t, stub.Last(t).Body, test.requested)
			}
		})
	}
}

// containsJSON checks that the JSON object got has every field of want, with the same value. It
// ignores other fields.
func containsJSON(t *testing.T, got, want string) {
	t.Helper()
	gotFields, wantFields := clitest.DecodeJSON[map[string]any](t, got), clitest.DecodeJSON[map[string]any](t, want)
	for key, value := range wantFields {
		if !equal(gotFields[key], value) {
			t.Errorf("%s = %v, want %v, in %s", key, gotFields[key], value, got)
		}
	}
}

// JSON output matches the agent's response.
func TestACLAsJSON(t *testing.T) {
	stub := clitest.NewAgent(t, aclResponses)
	got := runLine("", "acl", "token", "list", "-format=json", "-http-addr="+stub.Address())
	if tokens := clitest.DecodeJSON[[]map[string]any](t, got.Out); len(tokens) != 2 || tokens[0]["AccessorID"] != accessor {
		t.Errorf("got %s", got.Out)
	}
}

func TestACLMethods(t *testing.T) {
	const ruleID = "8fb7b0c9-0000-4000-8000-000000000001"
	method := `{"Name":"ci","Type":"jwt","Description":"builds","MaxTokenTTL":"1h0m0s","Config":{"BoundIssuer":"x"},"CreateIndex":7,"ModifyIndex":9}`
	rule := `{"ID":"` + ruleID + `","Description":"","AuthMethod":"ci","Selector":"value.a == \"b\"","BindType":"role","BindName":"ops"}`
	responses := map[string]clitest.Response{
		"GET /v1/acl/auth-methods":                {Body: "[" + method + "]"},
		"GET /v1/acl/auth-method/ci":              {Body: method},
		"PUT /v1/acl/auth-method":                 {Body: method},
		"PUT /v1/acl/auth-method/ci":              {Body: method},
		"DELETE /v1/acl/auth-method/ci":           {Body: "true"},
		"GET /v1/acl/binding-rules":               {Body: "[" + rule + "]"},
		"GET /v1/acl/binding-rules?authmethod=ci": {Body: "[" + rule + "]"},
		"GET /v1/acl/binding-rule/" + ruleID:      {Body: rule},
		"PUT /v1/acl/binding-rule":                {Body: rule},
		"PUT /v1/acl/binding-rule/" + ruleID:      {Body: rule},
		"DELETE /v1/acl/binding-rule/" + ruleID:   {Body: "true"},
	}
	methodBlock := clitest.Lines("Name:         ci", "Type:         jwt", "Description:  builds", "MaxTokenTTL:  1h0m0s", "Config:", "{", `  "BoundIssuer": "x"`, "}")
	ruleLines := []string{"AuthMethod:   ci", "Description:", "BindType:     role", "BindName:     ops", `Selector:     value.a == "b"`}
	ruleBlock := clitest.Lines(append([]string{"ID:           " + ruleID}, ruleLines...)...)
	for _, test := range []struct {
		name, line string
		want       clitest.Want
		requested  string
	}{
		{name: "make a method", line: `auth-method create -name=ci -type=jwt -max-token-ttl=1h -config={"BoundIssuer":"x"}`, want: clitest.Want{Out: methodBlock},
			requested: `{"Name":"ci","Type":"jwt","MaxTokenTTL":"1h0m0s","Config":{"BoundIssuer":"x"}}`},
		{name: "make a method without JSON", line: "auth-method create -name=ci -type=jwt -config=x", want: clitest.Want{Err: "-config must be a JSON object", Code: 1}},
		{name: "make half a method", line: "auth-method create -name=ci", want: clitest.Want{Err: "-name and -type are required", Code: 1}},
		{name: "read a method", line: "auth-method read -name=ci", want: clitest.Want{Out: methodBlock}},
		{name: "list methods", line: "auth-method list", want: clitest.Want{Out: clitest.Lines("ci:", "   Type:         jwt", "   Description:  builds")}},
		{name: "change a method", line: "auth-method update -name=ci -description=x", want: clitest.Want{Out: methodBlock},
			requested: `{"Name":"ci","Description":"x","MaxTokenTTL":"1h0m0s","Config":{"BoundIssuer":"x"}}`},
		{name: "delete a method", line: "auth-method delete -name=ci", want: clitest.Want{Out: "Auth method \"ci\" deleted successfully\n"}},

		{name: "make a rule", line: "binding-rule create -method=ci -bind-type=templated-policy -bind-name=builtin/service -bind-vars=name:${value.a}", want: clitest.Want{Out: ruleBlock},
			requested: `{"AuthMethod":"ci","BindType":"templated-policy","BindName":"builtin/service","BindVars":{"Name":"${value.a}"}}`},
		{name: "make half a rule", line: "binding-rule create -method=ci", want: clitest.Want{Err: "-bind-name are required", Code: 1}},
		{name: "read a rule", line: "binding-rule read -id=8f", want: clitest.Want{Out: ruleBlock}},
		{name: "list rules", line: "binding-rule list -method=ci", want: clitest.Want{Out: ruleID + ":\n   " + strings.Join(ruleLines, "\n   ") + "\n"}},
		{name: "change a rule", line: "binding-rule update -id=8f -selector=", want: clitest.Want{Out: ruleBlock},
			requested: `{"AuthMethod":"ci","BindType":"role","BindName":"ops","Selector":""}`},
		{name: "delete a rule", line: "binding-rule delete -id=8f", want: clitest.Want{Out: "Binding rule \"" + ruleID + "\" deleted successfully\n"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, responses)
			t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
			runLine("", append([]string{"acl"}, strings.Fields(test.line)...)...).Check(t, test.want)
			if test.requested != "" {
				containsJSON(t, stub.Last(t).Body, test.requested)
			}
		})
	}
}

func TestExplain(t *testing.T) {
	const denied = `{"Allowed":false,"Access":"write","Resource":"key","Name":"app/x","Token":"` + accessor + `","Default":"deny",
		"By":{"Policy":"web","Role":"ops","Rule":"key_prefix \"app/\" { policy = \"read\" }"}}`
	responses := map[string]clitest.Response{
		"GET /v1/acl/explain?access=write&name=app%2Fx&resource=key": {Body: denied},
		"GET /v1/acl/explain?access=read&accessor=" + accessor + "&resource=operator": {
			Body: `{"Allowed":true,"Access":"read","Resource":"operator","Token":"` + accessor + `","Default":"allow","By":null}`},
		"GET /v1/acl/explain?access=eat&resource=key": {Status: 400, Body: `There is no access "eat"`},
		"GET /v1/acl/tokens":                          aclResponses["GET /v1/acl/tokens"],
	}
	allowed := clitest.Want{Out: clitest.Lines("allowed: operator:read", "Token:        "+accessor, "Rule:         none, so the default policy decides: allow")}
	for _, test := range []struct {
		name string
		args []string
		want clitest.Want
	}{
		{"denied", []string{"key", "app/x", "write"}, clitest.Want{Code: 1, Out: clitest.Lines(`denied: key:write on "app/x"`, "Token:        "+accessor,
			`Rule:         key_prefix "app/" { policy = "read" }`, "Policy:       web", "Role:         ops")}},
		{"allowed", []string{"-accessor=2bd", "operator", "", "read"}, allowed},
		{"allowed, without a name", []string{"-accessor=2bd", "operator", "read"}, allowed},
		{"not to be told", []string{"key", "eat"}, clitest.Want{Code: 2, Err: `There is no access "eat"`}},
		{"too few arguments", []string{"key"}, clitest.Want{Code: 2, Err: "too few arguments"}},
		{"unknown flag", []string{"-nope", "key"}, clitest.Want{Code: 2, Err: "-nope"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, responses)
			t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
			runLine("", append([]string{"acl", "explain"}, test.args...)...).Check(t, test.want)
		})
	}
}

func TestLogin(t *testing.T) {
	dir := t.TempDir()
	sink := filepath.Join(dir, "token")
	if err := os.WriteFile(sink, []byte("an older one"), 0o644); err != nil {
		t.Fatal(err)
	}
	flags := []string{"login", "-method=ci", "-bearer-token-file=" + clitest.WriteFile(t, "jwt", "a.b.c\n"), "-meta=job=7"}
	stub := clitest.NewAgent(t, map[string]clitest.Response{"POST /v1/acl/login": {Body: `{"SecretID":"s5"}`}, "POST /v1/acl/logout": {Body: "true"}})
	t.Setenv("MUSTER_HTTP_ADDR", stub.Address())

	runLine("", append(flags, "-token-sink-file="+sink)...).Check(t, clitest.Want{})
	containsJSON(t, stub.Last(t).Body, `{"AuthMethod":"ci","BearerToken":"a.b.c","Meta":{"job":"7"}}`)
	text, err := os.ReadFile(sink)
	about, statErr := os.Stat(sink)
	if err != nil || statErr != nil || string(text) != "s5" || about.Mode().Perm() != 0o600 {
		t.Errorf("the file holds %q with the mode %v, %v, %v", text, about.Mode(), err, statErr)
	}

	runLine("", "logout", "-token-file="+sink).Check(t, clitest.Want{})
	if fetch := stub.Last(t); fetch.Line != "POST /v1/acl/logout" || fetch.Header.Get("X-Consul-Token") != "s5" {
		t.Errorf("the agent was asked %s with the token %q", fetch.Line, fetch.Header.Get("X-Consul-Token"))
	}

	// A token whose secret cannot be saved is deleted.
	runLine("", append(flags, "-token-sink-file="+dir+"/none/token")...).Check(t, clitest.Want{Err: "cannot write the secret", Code: 1})
	if fetch := stub.Last(t); fetch.Line != "POST /v1/acl/logout" || fetch.Header.Get("X-Consul-Token") != "s5" {
		t.Errorf("the agent was asked %s with the token %q", fetch.Line, fetch.Header.Get("X-Consul-Token"))
	}

	runLine("", "login", "-method=ci").Check(t, clitest.Want{Err: "are required", Code: 1})
	runLine("", append(flags, "-token-sink-file=x", "-type=aws-iam")...).Check(t, clitest.Want{Err: `unsupported login type "aws-iam": use a jwt or kubernetes`, Code: 1})
	runLine("", "login", "-aws-auto-bearer-token", "-method=ci").Check(t, clitest.Want{Err: "the flag -aws-auto-bearer-token is not supported because Muster has no AWS IAM login", Code: 1})
}

// Errors about disabled ACLs or a missing token come with advice.
func TestACLAdvice(t *testing.T) {
	for _, test := range []struct {
		status       int
		body, advice string
	}{
		{http.StatusUnauthorized, "ACL support disabled", "docs/operations/access-control.md"},
		{http.StatusForbidden, "Permission denied: anonymous token lacks permission 'acl:read'", "MUSTER_HTTP_TOKEN_FILE"},
		{http.StatusForbidden, "ACL not found", "another cluster"},
		{http.StatusForbidden, "Permission denied: ACL bootstrap no longer allowed (reset index: 9)", "acl-bootstrap-reset"},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/acl/tokens": {Status: test.status, Body: test.body}})
		runLine("", "acl", "token", "list", "-http-addr="+stub.Address()).Check(t, clitest.Want{Err: test.advice, Code: 1})
	}
	stub := clitest.NewAgent(t, nil)
	runLine("", "acl", "token", "list", "-http-addr=https://"+stub.Address()).Check(t, clitest.Want{Err: "ports.https", Code: 1})
}

// The error message is reported even though the client library closes the body first.
func TestRefusedDeletion(t *testing.T) {
	const id = "00000000-0000-0000-0000-000000000001"
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/acl/policy/" + id:    {Body: `{"ID": "` + id + `"}`},
		"DELETE /v1/acl/policy/" + id: {Status: 500, Body: "Delete operation not permitted"},
	})
	runLine("", "acl", "policy", "delete", "-http-addr="+stub.Address(), "-id="+id).Check(t, clitest.Want{Err: "500 (Delete operation not permitted)", Code: 1})
}

// A misspelled keyword in ACL rules causes only a warning, because agents accept rules that are
// meant for other products.
func TestRulesWithoutEffect(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/acl/policy": {Body: `{"ID": "x", "Name": "x", "Rules": "key \"a\" { policy = \"read\" }\r\nkye \"a\" { policy = \"read\" }"}`}})
	got := runLine("", "acl", "policy", "create", "-http-addr="+stub.Address(), "-name=x", "-rules=x")
	if got.Code != 0 || !strings.Contains(got.Err, `Warning: "kye" (line 2:1) is ignored`) || !strings.Contains(got.Out, "\nkye") || strings.ContainsRune(got.Out, '\uFFFD') {
		t.Errorf("exit code %d, %s%s", got.Code, got.Out, got.Err)
	}
}

// Token files may use any common encoding, but must contain only the secret.
func TestTokenFiles(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/acl/tokens": {Body: "[]"}})
	list := func(flag string) clitest.Result {
		return runLine("", "acl", "token", "list", "-http-addr="+stub.Address(), flag)
	}
	for _, flag := range []string{
		"-token-file=" + clitest.WriteFile(t, "windows", "\xef\xbb\xbfs5\r\n"), "-token-file=" + clitest.WriteFile(t, "plain", "s5"), "-token= s5\n",
	} {
		list(flag).Check(t, clitest.Want{})
		if sent := stub.Last(t).Header.Get("X-Consul-Token"); sent != "s5" {
			t.Errorf("%q sends %q", flag, sent)
		}
	}
	whole := clitest.WriteFile(t, "whole", "AccessorID:  a\nSecretID:  s5\n")
	list("-token-file="+whole).Check(t, clitest.Want{Err: "the token file " + whole + " must contain only the secret, but has 2 lines", Code: 1})
	list("-token=a\nb").Check(t, clitest.Want{Err: "the value of -token must contain only the secret", Code: 1})
}
