package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestE2EOperate runs the commands that operate an agent, in an order in which each command's
// output shows the effect of earlier ones.
func TestE2EOperate(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := proctest.NewConfig(t, `service { name = "web" port = 80 }`)
	p := startServer(t, s)
	const tree = "[\n\t{\n\t\t\"key\": \"app/a\",\n\t\t\"flags\": 3,\n\t\t\"value\": \"PG9uZT4=\"\n\t}\n]\n"
	for _, step := range []struct {
		args []string
		want clitest.Want
	}{
		{[]string{"kv", "put", "-flags=3", "app/a", "<one>"}, clitest.Want{Out: "Success! Data written to: app/a\n"}},
		{[]string{"kv", "export", "app"}, clitest.Want{Out: tree}},
		{[]string{"kv", "export", "nope"}, clitest.Want{Out: "[]\n"}},
		{[]string{"kv", "import", "-prefix=copy", tree}, clitest.Want{Out: "Imported: copy/app/a\n"}},
		{[]string{"kv", "get", "copy/app/a"}, clitest.Want{Out: "<one>\n"}},

		{[]string{"maint"}, clitest.Want{}},
		{[]string{"maint", "-enable", "-reason=new disk"}, clitest.Want{Out: "Node maintenance is now enabled\n"}},
		{[]string{"maint", "-enable", "-service=web", "-reason=slow"}, clitest.Want{Out: "Service maintenance is now enabled for \"web\"\n"}},
		{[]string{"maint"}, clitest.Want{Out: "Node:\n  Name:   n1\n  Reason: new disk\n\nService:\n  ID:     web\n  Reason: slow\n\n"}},
		{[]string{"maint", "-disable", "-service=web"}, clitest.Want{Out: "Service maintenance is now disabled for \"web\"\n"}},
		{[]string{"maint", "-disable"}, clitest.Want{Out: "Node maintenance is now disabled\n"}},
		{[]string{"maint", "-disable", "-service=nope"}, clitest.Want{Err: `Unknown service ID "nope"`, Code: 1}},
		{[]string{"monitor", "-log-level=loud"}, clitest.Want{Err: "loud", Code: 1}},
		{[]string{"reload"}, clitest.Want{Out: "Configuration reload triggered\nNothing changed\n"}},
	} {
		t.Run(strings.Join(step.args, " "), func(t *testing.T) {
			muster(t, p, step.args...).Check(t, step.want)
		})
	}
	info := muster(t, p, "info").Out
	for _, want := range []string{"agent:\n\tcheck_monitors = 0\n", "\nconsul:\n\t", "\n\tleader = true\n", "\nraft:\n\t", "\nruntime:\n\t", "\nserf_lan:\n\t"} {
		if !strings.Contains(info, want) {
			t.Errorf("info has no %q in it:\n%s", want, info)
		}
	}
	s.HCL = "nonsense = 1"
	s.Write(t)
	muster(t, p, "reload").Check(t, clitest.Want{Err: "nonsense", Code: 1})
}

// "muster monitor" prints the agent's log until the command is interrupted or the agent leaves the
// cluster.
func TestE2EMonitorAndLeave(t *testing.T) {
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	interrupted, left := startMonitor(t, p), startMonitor(t, p)
	if code := interrupted.Stop(t, syscall.SIGINT); code != 0 {
		t.Errorf("monitor that is interrupted exits with %d, want 0: %s", code, interrupted.Stderr)
	}
	muster(t, p, "leave").Check(t, clitest.Want{Out: "Graceful leave complete\n"})
	if code := p.Wait(t); code != 0 {
		t.Errorf("an agent that left exits with %d, want 0", code)
	}
	if code := left.Wait(t); code != 1 || !strings.Contains(left.Stderr.String(), "the agent ended the stream") {
		t.Errorf("monitor of an agent that left exits with %d and says %q, want 1 and the end of the stream", code, left.Stderr)
	}
}

// startMonitor starts "muster monitor", and waits until it prints a line. Until then, it sends
// requests that make the agent log.
func startMonitor(t *testing.T, p *proctest.Agent) *proctest.Process {
	t.Helper()
	m := startMuster(t, "monitor", "-log-level=debug", "-http-addr="+p.Address())
	eventually(t, settleLimit, "monitor shows a line", func(context.Context) error {
		if strings.HasSuffix(m.Stdout.String(), "\n") {
			return nil
		}
		_, err := p.Client.Status().Leader()
		if err == nil {
			err = fmt.Errorf("it shows %q", m.Stdout)
		}
		return err
	})
	return m
}

// The agent's log file has the same lines as its log on standard output.
func TestE2ELogFile(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	s := proctest.NewConfig(t, `log_file = "`+folder+`/"`)
	p := startServer(t, s)
	p.Stop(t, syscall.SIGTERM)
	content, err := os.ReadFile(filepath.Join(folder, "consul.log"))
	_, logged, found := strings.Cut(p.Stdout.String(), "as it occurs:\n\n")
	// Lines that are logged at the same moment can reach the two outputs in different orders.
	sorted := func(text string) []string { return slices.Sorted(strings.Lines(text)) }
	if err != nil || !found || !slices.Equal(sorted(string(content)), sorted(logged)) {
		t.Errorf("%v; standard output has\n%s\nthe file has\n%s", err, logged, content)
	}
}
