package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

const denyByDefault = `acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }` + "\n"

// reloadLikeSystemd runs the ExecReload commands of the sample unit, and reports whether
// systemd would count the reload as successful.
func reloadLikeSystemd(t *testing.T, p *proctest.Agent, configPath string) bool {
	t.Helper()
	unit, err := os.ReadFile("../../../../configs/muster.service")
	if err != nil {
		t.Fatal(err)
	}
	success := []string{"0"}
	for _, m := range regexp.MustCompile(`(?m)^SuccessExitStatus=(.*)`).FindAllStringSubmatch(string(unit), -1) {
		success = append(success, strings.Fields(m[1])...)
	}
	for _, m := range regexp.MustCompile(`(?m)^ExecReload=(.*)`).FindAllStringSubmatch(string(unit), -1) {
		command := exec.CommandContext(t.Context(), "/bin/sh", "-c", strings.ReplaceAll(m[1], "/etc/muster.d", `"$CONFIG"`))
		command.Env = []string{"PATH=" + filepath.Dir(binary(t)), "CONFIG=" + configPath, fmt.Sprint("MAINPID=", p.Pid())}
		out, err := command.CombinedOutput()
		if !slices.Contains(success, strconv.Itoa(command.ProcessState.ExitCode())) {
			t.Logf("%s: %v: %s", m[1], err, out)
			return false
		}
	}
	return true
}

func TestE2EUnitReload(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := proctest.NewConfig(t, denyByDefault)
	p := startServer(t, s)
	for _, c := range []struct {
		added string
		ok    bool
	}{
		{`service {`, false},
		{`tls { defaults { ca_file = "absent.pem" } }`, false},
		{`service { name = "web" }`, true},
	} {
		s.HCL = denyByDefault + c.added
		s.Write(t)
		if ok := reloadLikeSystemd(t, p, s.File()); ok != c.ok {
			t.Fatalf("with %s, success is %v", c.added, ok)
		}
	}
	eventually(t, readyLimit, "the new service is registered", func(ctx context.Context) error {
		_, _, err := p.Client.Agent().Service("web", (&api.QueryOptions{Token: "root"}).WithContext(ctx))
		return err
	})
}

// A container enables ACLs through the environment, and a setup script refers to built-in
// objects by name and reads a policy that was saved on Windows.
func TestE2EContainerSetup(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := proctest.NewConfig(t, "")
	s.Env = []string{"CONSUL_LOCAL_CONFIG=" + denyByDefault}
	p := startServer(t, s)
	muster(t, p, "kv", "put", "a", "b").Check(t, clitest.Want{Err: "Permission denied", Code: 1})
	utf16 := "\xff\xfe" + strings.Join(strings.Split("agent_prefix \"\" { policy = \"read\" }\r\nkye = 1\r\n", ""), "\x00") + "\x00"
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"policy", "create", "-name=Agents", "-rules=@" + clitest.WriteFile(t, "policy.hcl", utf16)}, "agent_prefix"},
		{[]string{"policy", "read", "-name=agents"}, `Warning: "kye" (line 2:1) is ignored`},
		{[]string{"token", "update", "-id=anonymous", "-policy-name=agents"}, " - Agents"},
		{[]string{"token", "create", "-policy-id=global-management"}, " - global-management"},
	} {
		got := muster(t, p, slices.Concat([]string{"acl"}, c.args, []string{"-token=root"})...)
		if got.Code != 0 || !strings.Contains(got.Out+got.Err, c.want) {
			t.Fatalf("%q: exit status %d, %s%s", c.args, got.Code, got.Out, got.Err)
		}
	}
}

func TestE2EDebugConfig(t *testing.T) {
	t.Parallel()
	s := proctest.NewConfig(t, "")
	self, err := startServer(t, s).Client.Agent().Self()
	if err != nil {
		t.Fatal(err)
	}
	for field, want := range map[string]string{
		"DNSAddrs": fmt.Sprintf("[tcp://127.0.0.1:%d udp://127.0.0.1:%[1]d]", s.Ports.DNS),
		"GRPCPort": "-1", "GRPCTLSPort": "-1", "ConnectEnabled": "false",
		"Telemetry": "map[DisableHostname:false MetricsPrefix:consul PrometheusOpts:map[Expiration:24h0m0s]]",
	} {
		if got := fmt.Sprint(self["DebugConfig"][field]); got != want {
			t.Errorf("%s is %s, want %s", field, got, want)
		}
	}
}
