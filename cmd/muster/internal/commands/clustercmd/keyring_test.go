package clustercmd

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestKeyring(t *testing.T) {
	const keys = `[{"WAN":true,"Datacenter":"dc1","Keys":{"b":3,"a":3},"PrimaryKeys":{"a":3},"NumNodes":3},
		{"WAN":false,"Datacenter":"dc1","Keys":{"b":5,"a":4},"PrimaryKeys":{"a":5},"NumNodes":5}]`
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/operator/keyring":    {Body: keys},
		"POST /v1/operator/keyring":   {},
		"DELETE /v1/operator/keyring": {Status: 500, Body: "Removing the primary key is not allowed"},
	})
	for _, test := range []struct {
		flags []string
		want  clitest.Want
		body  string
	}{
		{[]string{"-list"}, clitest.Want{Out: "==> Gathering installed encryption keys...\n\nWAN:\n  a [3/3]\n  b [3/3]\n\ndc1 (LAN):\n  a [4/5]\n  b [5/5]\n"}, ""},
		{[]string{"-list-primary"}, clitest.Want{Out: "==> Gathering installed encryption keys...\n\nWAN:\n  a [3/3]\n\ndc1 (LAN):\n  a [5/5]\n"}, ""},
		{[]string{"-install=k"}, clitest.Want{Out: "==> Installing the gossip key...\n"}, `{"Key":"k"}`},
		{[]string{"-install=@" + clitest.WriteFile(t, "key", "\ufeffk\r\n")}, clitest.Want{Out: "==> Installing the gossip key...\n"}, `{"Key":"k"}`},
		{[]string{"-install=@" + clitest.WriteFile(t, "key", "\xff\xfek\x00\n\x00")}, clitest.Want{Out: "==> Installing the gossip key...\n"}, `{"Key":"k"}`},
		{[]string{"-install=-"}, clitest.Want{Out: "==> Installing the gossip key...\n"}, `{"Key":"from-input"}`},
		{[]string{"-remove=k"}, clitest.Want{Out: "==> Removing the gossip key...\n", Err: "Removing the primary key is not allowed", Code: 1}, `{"Key":"k"}`},
		{nil, clitest.Want{Err: "exactly one of -list", Code: 1}, ""},
		{[]string{"-list", "-use=k"}, clitest.Want{Err: "exactly one of -list", Code: 1}, ""},
		{[]string{"-use=k", "-local-only"}, clitest.Want{Err: "-local-only requires -list", Code: 1}, ""},
		{[]string{"-list", "-relay-factor=6"}, clitest.Want{Err: "-relay-factor=6: must be between 0 and 5", Code: 1}, ""},
	} {
		runLine("from-input\n", clitest.ConnectTo(stub, 1, append([]string{"keyring"}, test.flags...))...).Check(t, test.want)
		if test.body != "" && strings.TrimSpace(stub.Last(t).Body) != test.body {
			t.Errorf("%v sent %s, want %s", test.flags, stub.Last(t).Body, test.body)
		}
	}
}
