package aclcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// A command prints a warning if, and only if, it would remove acl:write from the caller's own
// token.
func TestLockoutWarning(t *testing.T) {
	const root, secret = "5ec2e7ab-0000-4000-8000-000000000001", "5ec2e7ab-0000-4000-8000-000000000002"
	const update = "token update -accessor-id=" + accessor
	for _, test := range []struct {
		grants, line string
		locked       bool
	}{
		{"-policy-name=admin", update + " -policy-name=other", true},
		{"-policy-name=admin", update + " -policy-name=global-management", false},
		{"-policy-name=admin", update + " -description=x", false},
		{"-policy-name=admin", "policy delete -name=other", false},
		{"-policy-name=admin", `policy update -name=admin -rules=acl="read"`, true},
		{"-policy-name=admin -policy-name=other", `policy update -name=other -rules=acl="deny"`, true},
		{"-role-name=ops", "policy delete -name=admin", true},
		{"-role-name=ops", "role delete -name=ops", true},
		{"-role-name=ops", "role update -name=ops -no-merge -policy-name=other", true},
		{"-role-name=ops -policy-name=admin", "role delete -name=ops", false},
	} {
		t.Run(test.line, func(t *testing.T) {
			a := agenttest.Start(t, agenttest.Token(root),
				agenttest.HCL(`acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+root+`" } }`))
			args := func(token, line string) []string {
				return slices.Concat([]string{"acl"}, strings.Fields(line), []string{"-http-addr=" + a.HTTP, "-token=" + token})
			}
			for _, line := range []string{
				`policy create -name=admin -rules=acl="write"`, "policy create -name=other", "role create -name=ops -policy-name=admin",
				"token create -accessor=" + accessor + " -secret=" + secret + " " + test.grants,
			} {
				if got := runLine("", args(root, line)...); got.Code != 0 {
					t.Fatalf("%s: %+v", line, got)
				}
			}
			got := runLine("", args(secret, test.line)...)
			locked := runLine("", args(secret, "policy create -name=later")...).Code != 0
			if got.Code != 0 || locked != test.locked || strings.Contains(got.Err, "token that you are using") != locked {
				t.Errorf("locked out: %t, want %t; %+v", locked, test.locked, got)
			}
		})
	}
}
