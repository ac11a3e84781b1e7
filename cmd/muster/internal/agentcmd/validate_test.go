package agentcmd

import (
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

func TestValidate(t *testing.T) {
	dir := t.TempDir()
	valid := `server = true
bootstrap_expect = 1
bind_addr = "127.0.0.1"
data_dir = "` + dir + `"
`
	for _, test := range []struct {
		name  string
		file  string
		flags []string
		as    string // name of the file
		want  clitest.Want
	}{
		{name: "valid", file: valid, want: clitest.Want{Out: "Configuration is valid!\n"}},
		{name: "valid, quietly", file: valid, flags: []string{"-quiet"}, want: clitest.Want{}},
		{name: "with a warning", file: valid + "node_name = \"under_score\"\n",
			want: clitest.Want{Out: "Configuration is valid!\n", Err: "under_score"}},
		{name: "unknown key", file: valid + "nonsense = 1\n", want: clitest.Want{Err: "Config validation failed: ", Code: 1}},
		{name: "unknown key is named", file: valid + "nonsense = 1\n", want: clitest.Want{Err: "nonsense", Code: 1}},
		{name: "a part", file: `service { name = "web" }`, want: clitest.Want{Err: "specify the whole configuration directory", Code: 1}},
		{name: "a check that cannot pass", file: valid + `check { id = "c", tcp = "10.0.0.1", interval = "1s" }`,
			want: clitest.Want{Out: "Configuration is valid!\n", Err: "agent.hcl:5:25: check \"c\": check.tcp = \"10.0.0.1\" has no port"}},
		{name: "another name", file: valid, as: "agent.conf", flags: []string{"-config-format=hcl"},
			want: clitest.Want{Out: "Configuration is valid!\n"}},
		{name: "another name, without the format", file: valid, as: "agent.conf", want: clitest.Want{Err: "agent.conf", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			name := test.as
			if name == "" {
				name = "agent.hcl"
			}
			args := append([]string{"validate"}, test.flags...)
			runLine("", append(args, clitest.WriteFile(t, name, test.file))...).Check(t, test.want)
		})
	}
}
