package aclcmd

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestApplyPolicies(t *testing.T) {
	const secret, read, write = "11111111-2222-4333-8444-555555555500", `operator = "read"`, `operator = "write"`
	a := agenttest.Start(t, agenttest.Token(secret), agenttest.HCL(`acl { enabled = true  default_policy = "deny"  tokens { initial_management = "`+secret+`" } }`))
	t.Chdir(t.TempDir())
	policy := func(args ...string) clitest.Result {
		return runLine("", append([]string{"acl", "policy", args[0], "-http-addr=" + a.HTTP, "-token=" + secret}, args[1:]...)...)
	}
	file := func(name, rules string) {
		if err := os.WriteFile(name, []byte(rules), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stored := func() api.ACLPolicy {
		return clitest.DecodeJSON[api.ACLPolicy](t, policy("read", "-format=json", "-name=web").Out)
	}
	policy("create", "-name=web", "-description=kept", "-valid-datacenter=dc1", "-rules="+read)
	policy("apply", ".").Check(t, clitest.Want{Err: "has no file named NAME.hcl", Code: 1})
	file("db.hcl", read)
	file("web.hcl", write)
	file("README.md", "text")
	file(".#web.hcl", "text")

	// An invalid file prevents all writes, including those of earlier files.
	for _, c := range []struct{ name, rules, want string }{
		{"x.hcl", `key_prefx "" { policy = "read" }`, `"key_prefx" (line 1:1) is ignored`},
		{"x.hcl", `key_prefix "" {`, "Failed to parse"},
		{"x y.hcl", read, "invalid Name"},
		{"x.hcl", "\ufeff\r\n", "the file is empty"},
		{"x.hcl", `key_prefix "a/*" { policy = "deny" }`, "rules have no wildcards"},
		{"web.json", "{}", `define the policy "web"`},
		{"x.txt", read, "must be named NAME.hcl"},
		{"web.hcl", read, `define the policy "web"`},
		{"Web.hcl", read, `define the policy "Web"`},
		{"global-management.hcl", read, "built-in"},
	} {
		policy("apply", ".", clitest.WriteFile(t, c.name, c.rules)).Check(t, clitest.Want{Err: c.want, Code: 1})
	}
	changes := clitest.Lines("create    db", "--- db (absent)", "+++ db.hcl", "@@ -0,0 +1,1 @@", "+"+read,
		"update    web", "--- web (stored)", "+++ web.hcl", "@@ -1,1 +1,1 @@", "-"+read, "+"+write)
	policy("apply", "-dry-run", ".").Check(t, clitest.Want{Out: changes + "Dry run: no policy was changed.\n", Err: `Skipped "README.md": the name is not NAME.hcl or NAME.json`})
	policy("apply", ".").Check(t, clitest.Want{Out: changes, Err: `Skipped ".#web.hcl": the name begins with a dot`})
	first := stored()
	policy("apply", ".", "."+string(filepath.Separator)+"web.hcl").Check(t, clitest.Want{Out: "unchanged db\nunchanged web\n", Err: "Skipped"})
	if p := stored(); p.ModifyIndex != first.ModifyIndex || p.Rules != write || p.Description != "kept" || strings.Join(p.Datacenters, ",") != "dc1" {
		t.Errorf("the policy is %+v, and had the index %d", p, first.ModifyIndex)
	}
}

func TestApplyManyPolicies(t *testing.T) {
	const secret, own = "11111111-2222-4333-8444-555555555500", "11111111-2222-4333-8444-555555555501"
	a := agenttest.Start(t, agenttest.Token(secret), agenttest.HCL(`acl { enabled = true  default_policy = "deny"  tokens { initial_management = "`+secret+`" } }`))
	meter := clitest.NewMeter(t, a.HTTP)
	t.Chdir(t.TempDir())
	apply := func(token, rules string) clitest.Result {
		for _, name := range []string{"a.hcl", "b.hcl"} {
			if err := os.WriteFile(name, []byte(rules), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got := runLine("", "acl", "policy", "apply", "-http-addr="+meter.Address, "-token="+token, ".")
		if got.Code != 0 {
			t.Fatalf("%+v", got)
		}
		return got
	}
	for _, rules := range []string{`operator = "read"`, `operator = "write"`} {
		meter.RequireOverlap("GET /v1/acl/policy/name/", "PUT /v1/acl/policy")
		apply(secret, rules)
	}
	if n := meter.Count("GET /v1/acl/token/self"); n != 0 {
		t.Errorf("%d requests looked for a lockout that these rules cannot cause", n)
	}

	// Either policy grants acl:write, so only the second update locks the token out.
	apply(secret, `acl = "write"`)
	runLine("", "acl", "token", "create", "-http-addr="+a.HTTP, "-token="+secret, "-secret="+own, "-policy-name=a", "-policy-name=b")
	if got := apply(own, `operator = "read"`); strings.Count(got.Err, `takes acl = "write"`) != 1 {
		t.Errorf("got %+v, want one warning", got)
	}
}

func TestPolicyFilesInSubdirectories(t *testing.T) {
	t.Chdir(t.TempDir())
	const viewers = `{"service": {"web": {"policy": "read", "intentions": "read"}}}`
	if err := errors.Join(os.MkdirAll("policies/team", 0o700), os.WriteFile("policies/team/viewers.json", []byte(viewers), 0o600)); err != nil {
		t.Fatal(err)
	}
	if changes, err := readPolicyFiles(io.Discard, []string{"policies"}); err != nil || len(changes) != 1 || changes[0].Name != "viewers" || changes[0].policy.Rules != viewers {
		t.Errorf("got %+v, %v", changes, err)
	}
	if err := errors.Join(os.Mkdir("shared", 0o700), os.Symlink("../shared", "policies/shared")); err != nil {
		t.Fatal(err)
	}
	if _, err := readPolicyFiles(io.Discard, []string{"policies"}); err == nil || !strings.Contains(err.Error(), "leads out of the directory") {
		t.Errorf("got %v", err)
	}
}
