package e2e

// This file creates and checks the data that release 0.12 added: the results of configured checks, and declared tags.

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/consul/api"
)

// configuredRoles returns a flag that configures two instances whose tags can be overridden, and one with a script check.
func configuredRoles(tag, script, interval string) string {
	return fmt.Sprintf(`-hcl=
enable_local_script_checks = true
services = [
  { name = "db", id = "overridden", port = 1, tags = ["replica"], enable_tag_override = true },
  { name = "db", id = "edited", port = 2, tags = [%q], enable_tag_override = true },
  { name = "job", check { args = ["sh", "-c", %q], interval = %q, timeout = "1h", status = "passing" } },
]`, tag, script, interval)
}

func recordResults(t *testing.T, binary, folder string) {
	t.Helper()
	p := launchBinary(t, binary, recordedSettings(t, recordedServer, true), configuredRoles("replica", "echo recorded; exit 2", "1s"))
	expectPorts(t, p, "replica.db.service.consul.", 1, 2)
	expectStatus(t, p, "service:job", api.HealthCritical)
	sendChanges(t, p, []recordedChange{{"/v1/catalog/register", `{"Node": "` + recordedServer + `", "SkipNodeUpdate": true,
		"Service": {"Service": "db", "ID": "overridden", "Port": 1, "Tags": ["primary"], "EnableTagOverride": true}}`}})
	expectPorts(t, p, "primary.db.service.consul.", 1)
	packData(t, p, filepath.Join(folder, "results.tar.gz"))
}

// openResults starts the recorded agent with different configured tags for one instance, and checks
// that the new tags apply. The agent detects the edit by comparing with the tags that it saved.
// Without those, it would keep the tags in the catalog.
func openResults(t *testing.T, folder string) {
	settings := unpackedSettings(t, filepath.Join(folder, "results.tar.gz"), recordedServer, true)
	p := startServer(t, settings, configuredRoles("standby", "exec sleep 300", "1h"))
	expectPorts(t, p, "standby.db.service.consul.", 2)
	expectPorts(t, p, "primary.db.service.consul.", 1)
	if c := expectStatus(t, p, "service:job", api.HealthCritical); c.Output != "recorded\n" {
		t.Errorf("the check has the output %q, want the recorded one", c.Output)
	}
}
