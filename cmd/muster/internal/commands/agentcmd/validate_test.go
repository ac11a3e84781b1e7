package agentcmd

import (
	"path/filepath"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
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
		{name: "with a warning", file: valid + "node_name = \"with space\"\n",
			want: clitest.Want{Out: "Configuration is valid!\n", Err: "with space"}},
		{name: "unknown key", file: valid + "nonsense = 1\n", want: clitest.Want{Err: "Config validation failed: ", Code: 1}},
		{name: "unknown key is named", file: valid + "nonsense = 1\n", want: clitest.Want{Err: "nonsense", Code: 1}},
		{name: "a service", file: `service { name = "web" }`, want: clitest.Want{Out: "Configuration is valid!\n"}},
		{name: "a check", file: `check { id = "c", ttl = "1s" }`, want: clitest.Want{Out: "Configuration is valid!\n"}},
		{name: "a wrong service", file: `service { port = 80 }`, want: clitest.Want{Err: "agent.hcl:1:", Code: 1}},
		{name: "a script check", file: `check { id = "c", args = ["sh"], interval = "1s" }`,
			want: clitest.Want{Out: "Configuration is valid!\n", Err: "needs enable_local_script_checks"}},
		{name: "a script check in a whole configuration", file: valid + `check { id = "c", args = ["sh"], interval = "1s" }`,
			want: clitest.Want{Err: "script checks are disabled", Code: 1}},
		{name: "a service, strictly", file: `service { name = "web" }`, flags: []string{"-strict"}, want: clitest.Want{Err: "data_dir must be set", Code: 2}},
		{name: "a service and a setting", file: `service { name = "web" } log_level = "info"`, want: clitest.Want{Err: "Specify the whole configuration", Code: 1}},
		{name: "an empty file", want: clitest.Want{Err: "data_dir must be set", Code: 1}},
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

func TestValidateServiceFiles(t *testing.T) {
	samples, _ := filepath.Glob("../../../../../configs/service-*")
	if len(samples) == 0 {
		t.Fatal("no sample service files were found")
	}
	valid := clitest.Want{Out: "Configuration is valid!\n"}
	for _, sample := range samples {
		runLine("", "validate", sample).Check(t, valid)
	}
	runLine("", append([]string{"validate"}, samples...)...).Check(t, valid)

	dir := filepath.Dir(clitest.WriteFile(t, "web.hcl", `service { name = "web" }`))
	runLine("", "validate", dir).Check(t, clitest.Want{Err: "data_dir must be set", Code: 1})
	runLine("", "validate", samples[0], dir).Check(t, clitest.Want{Err: "run: muster validate " + samples[0] + " " + filepath.Join(dir, "*.hcl") + "\n", Code: 1})
}
