package e2e

// This file creates and checks the data that release 0.13 added. Each saved result has the identity
// of its check, so that the result follows the check if an edit changes its default ID.

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// unnumberedCheck is a configured check without an ID, and its recorded result.
type unnumberedCheck struct {
	definition string
	// report is the verb with which a client reports the result. It is empty for a script.
	report         string
	status, output string
}

// unnumberedChecks returns three pairs of checks. The checks of each pair differ in only one of the
// properties by which the agent recognizes a check without an ID: its name, its timing, or what it
// checks.
func unnumberedChecks() []unnumberedCheck {
	// script returns a script check that finishes only while the data is being recorded. Later it
	// hangs, so the test can pass only if the agent restores the recorded result.
	script := func(output string) string {
		command := `test "$FORMATS_RECORDING" || exec sleep 300; printf ` + output + "; exit 2"
		return fmt.Sprintf(`{ name = "script", args = ["sh", "-c", %q], interval = "10s", timeout = "1h" }`, command)
	}
	return []unnumberedCheck{
		{`{ name = "first", ttl = "876000h" }`, "pass", api.HealthPassing, "first"},
		{`{ name = "second", ttl = "876000h" }`, "fail", api.HealthCritical, "second"},
		{`{ name = "timed", ttl = "876000h" }`, "warn", api.HealthWarning, "longer"},
		{`{ name = "timed", ttl = "875000h" }`, "pass", api.HealthPassing, "shorter"},
		{script("one"), "", api.HealthCritical, "one"},
		{script("two"), "", api.HealthCritical, "two"},
	}
}

// configuredJob returns a flag that configures the instance "job" with the checks in this order.
func configuredJob(checks []unnumberedCheck) string {
	var definitions []string
	for _, c := range checks {
		definitions = append(definitions, c.definition)
	}
	return fmt.Sprintf(`-hcl=
enable_local_script_checks = true
service { name = "job", checks = [%s] }`, strings.Join(definitions, ", "))
}

// jobCheckID returns the default ID of the check at index i of the instance "job".
func jobCheckID(i int) string { return fmt.Sprint("service:job:", i+1) }

func recordIdentities(t *testing.T, binary, folder string) {
	t.Helper()
	checks, settings := unnumberedChecks(), recordedSettings(t, recordedServer, true)
	settings.Env = append(settings.Env, "FORMATS_RECORDING=1")
	p := launchBinary(t, binary, settings, configuredJob(checks))
	p.AwaitLeader(t)
	for i, c := range checks {
		if c.report != "" {
			sendChanges(t, p, []recordedChange{{"/v1/agent/check/" + c.report + "/" + jobCheckID(i) + "?note=" + c.output, ""}})
		}
	}
	expectResults(t, p, checks)
	packData(t, p, filepath.Join(folder, "identities.tar.gz"))
}

// openIdentities starts the recorded agent with its list of checks reversed, which gives each check
// the former default ID of another. Each check must still get its own saved result.
func openIdentities(t *testing.T, folder string) {
	checks := unnumberedChecks()
	slices.Reverse(checks)
	settings := unpackedSettings(t, filepath.Join(folder, "identities.tar.gz"), recordedServer, true)
	expectResults(t, startServer(t, settings, configuredJob(checks)), checks)
}

// expectResults waits until each check of the instance "job" has its recorded status and output.
func expectResults(t *testing.T, p *proctest.Agent, checks []unnumberedCheck) {
	t.Helper()
	eventually(t, settleLimit, "each check has its own result", func(ctx context.Context) error {
		var found map[string]api.AgentCheck
		if err := p.Get(ctx, "/v1/agent/checks", &found); err != nil {
			return err
		}
		for i, want := range checks {
			if got := found[jobCheckID(i)]; got.Status != want.status || got.Output != want.output {
				return fmt.Errorf("check %s is %s with the output %q, want %s with %q", jobCheckID(i), got.Status, got.Output, want.status, want.output)
			}
		}
		return nil
	})
}
