package snapshotcmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRestoreReport(t *testing.T) {
	for _, test := range []struct{ discard, query, report, want string }{
		{"false", "", `{"RegistrationsKept":true}`, ""},
		{"false", "", `{"RegistrationsKept":true,"Kept":3,"Omitted":1}`, "Current instances kept: 3\nDeregistered instances not restored: 1\n"},
		{"false", "", `{"RegistrationsKept":true,"Kept":1,"UndoneTokenCount":3,"UndoneTokens":[{"AccessorID":"2bd2","Node":"n1"}]}`,
			"ACL tokens undone: 3\n  2bd2 \"\" (agent of node n1)\n  not listed: 2\nAn instance whose token"},
		{"false", "", `{"RegistrationsKept":true,"RevivedTokenCount":1,"RevivedTokens":[{"AccessorID":"7a01","Service":"web"}]}`,
			"ACL tokens revived: 1\n  7a01 \"\" (service web)\nA revived token"},
		{"false", "", `{"RegistrationsKept":true,"OmittedTokenCount":1,"OmittedTokens":[{"AccessorID":"7a01","Description":"CI"}]}`,
			"Deleted ACL tokens not restored: 1\n  7a01 \"CI\"\nThese tokens were deleted after the snapshot. To make them valid again, restore with -revive-tokens."},
		{"false", "", `{"RegistrationsKept":true,"OmittedTokenCount":0,"KeptTokenCount":1,"KeptTokens":[{"AccessorID":"9c44"}]}`,
			"Current management tokens kept: 1\n  9c44 \"\"\n"},
		{"true", "discard-registrations=true&", `{}`, ""},
		{"true", "discard-registrations=true&", ``, ""},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot?" + test.query + "report=true": {Body: test.report}})
		runLine("", "snapshot", "restore", "-discard-registrations="+test.discard, "-http-addr="+stub.Address(), newFile(t, "x.snap", archiveOf(t, "a"))).
			Check(t, clitest.Want{Out: "Restored snapshot\n", Err: test.want})
	}
}

func TestReviveTokens(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot?report=true&revive-tokens=true": {Body: `{"RegistrationsKept":true}`}})
	runLine("", "snapshot", "restore", "-revive-tokens", "-http-addr="+stub.Address(), newFile(t, "x.snap", archiveOf(t, "a"))).
		Check(t, clitest.Want{Out: "Restored snapshot\n"})
}

func TestDryRun(t *testing.T) {
	for _, test := range []struct {
		response clitest.Response
		want     clitest.Want
	}{
		{clitest.Response{Body: `{"UndoneTokenCount":1,"UndoneTokens":[{"AccessorID":"2bd2"}]}`},
			clitest.Want{Out: "Dry run: the snapshot can be restored. Nothing was changed.\nACL tokens undone: 1\n  2bd2 \"\"\n"}},
		{clitest.Response{Status: 404}, clitest.Want{Err: "nothing was changed: -dry-run requires an agent that runs Muster", Code: 1}},
		{clitest.Response{Status: 403, Body: "Permission denied"}, clitest.Want{Err: "403 (Permission denied)", Code: 1}},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot/dry-run?dc=dc2&discard-registrations=true": test.response})
		runLine("", "snapshot", "restore", "-dry-run", "-discard-registrations", "-datacenter=dc2", "-http-addr="+stub.Address(), newFile(t, "x.snap", archiveOf(t, "a"))).
			Check(t, test.want)
	}
}

func TestRestoreWarnsAboutTokens(t *testing.T) {
	const older, newer = `{"CreateIndex":1}`, `{"CreateIndex":999999,"AccessorID":"2bd2","Description":"DNS"}`
	for _, test := range []struct{ cluster, self, other, want string }{
		{"", older, older, ""},
		{"", older, newer, `newer than the snapshot: 1 of 2, including 2bd2 ("DNS")`},
		{"", newer, older, "your ACL token is newer"},
		{"6f1d", older, older, "replaces all ACL tokens with those of another cluster"},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{
			"PUT /v1/snapshot?report=true": {},
			"GET /v1/agent/self":           {Body: `{"Member":{"Tags":{"cluster":"` + test.cluster + `"}}}`},
			"GET /v1/acl/token/self":       {Body: test.self},
			"GET /v1/acl/tokens":           {Body: "[" + test.self + "," + test.other + "]"},
		})
		runLine("", "snapshot", "restore", "-http-addr="+stub.Address(), newFile(t, "x.snap", archiveOf(t, "a"))).
			Check(t, clitest.Want{Out: "Restored snapshot\n", Err: test.want})
	}
}
