package snapshotcmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

func TestRestoreReport(t *testing.T) {
	for _, test := range []struct{ discard, query, report, want string }{
		{"false", "", `{"RegistrationsKept":true}`, ""},
		{"false", "", `{"RegistrationsKept":true,"Kept":3,"Omitted":1}`, "Current instances kept: 3\nDeregistered instances not restored: 1\n"},
		{"false", "", `{"RegistrationsKept":true,"Kept":1,"UndoneTokenCount":3,"UndoneTokens":[{"AccessorID":"2bd2","Node":"n1"}]}`,
			"ACL tokens undone: 3\n  2bd2 \"\" (agent of node n1)\n  not listed: 2\nAn instance whose token"},
		{"false", "", `{}`, "the current registrations were discarded"},
		{"true", "discard-registrations=true&", `{}`, ""},
		{"true", "discard-registrations=true&", ``, "ignores -discard-registrations"},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot?" + test.query + "report=true": {Body: test.report}})
		runLine("", "snapshot", "restore", "-discard-registrations="+test.discard, "-http-addr="+stub.Address(), newFile(t, "x.snap", archiveOf(t, "a"))).
			Check(t, clitest.Want{Out: "Restored snapshot\n", Err: test.want})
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
