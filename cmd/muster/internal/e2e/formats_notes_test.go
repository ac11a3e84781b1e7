package e2e

// This file creates and checks the data that release 0.9 added. All of it is outside of the Raft log.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// recordedNotes describes the agents with renamed checks, saved TTL reports, removed services and records of a recovery.
type recordedNotes struct {
	Checks map[string]recordedAnswer `json:"checks"`
	// Renamed is the instance whose HTTP check lost its ID to another instance's check. The
	// recording of release 0.9 omits this field. That release renamed the check of the later
	// instance.
	Renamed string `json:"renamed,omitempty"`
	// Replaced is the error with which the former server stopped, up to the path of its directory.
	Replaced string `json:"replaced"`
}

// recordedServerPort is the port of the server that [recordReplacement] records. It cannot change,
// because it is stored in the recorded data, like [recordedCheckAddress].
const recordedServerPort = 11445

// configuredChecks returns a flag that configures TTL checks. The one named "expired" has the given TTL.
func configuredChecks(ttl string) string {
	return `-hcl=
service {
  name = "configured"
  checks = [
    { id = "passes", name = "passes", ttl = "876000h" },
    { id = "fails", name = "fails", ttl = "876000h", status = "passing" },
    { id = "expired", name = "expired", ttl = "` + ttl + `", status = "passing" },
  ]
}
check { id = "warns" name = "warns" ttl = "876000h" }`
}

func recordNotes(t *testing.T, binary, folder string, want *recorded) {
	t.Helper()
	want.Notes = &recordedNotes{Checks: recordChecks(t, binary, folder), Renamed: "http-1", Replaced: recordReplacement(t, binary, folder)}
	recordRemovals(t, binary, folder)
}

// recordChecks records a client agent whose instances share check IDs, and whose configured TTL checks have reports.
func recordChecks(t *testing.T, binary, folder string) map[string]recordedAnswer {
	t.Helper()
	p := launchBinary(t, binary, recordedSettings(t, recordedClient, false), configuredChecks("1s"))
	expectStatus(t, p, "passes", api.HealthCritical)
	register := func(id, check string) recordedChange {
		return recordedChange{"/v1/agent/service/register", fmt.Sprintf(`{"Name":"sharing","ID":%q,"Port":80,"Check":%s}`, id, check)}
	}
	const ttl = `{"CheckID":"ttl","TTL":"876000h"}`
	const probe = `{"CheckID":"http","Name":"expecting","HTTP":"http://` + recordedCheckAddress + `/status","Interval":"1s","Timeout":"30s","ExpectStatus":[401]}`
	sendChanges(t, p, []recordedChange{
		register("http-1", probe), register("http-2", probe),
		register("ttl-1", ttl), {"/v1/agent/check/fail/ttl?note=first", ""},
		register("ttl-2", ttl), {"/v1/agent/check/pass/ttl?note=second", ""},
		register("ttl-3", ttl), {"/v1/agent/check/warn/ttl?note=third", ""},
		{"/v1/agent/check/pass/passes?note=said%20pass", ""},
		{"/v1/agent/check/fail/fails?note=said%20fail", ""},
		{"/v1/agent/check/warn/warns?note=said%20warn", ""},
		{"/v1/agent/check/pass/expired", ""},
	})
	expectStatus(t, p, "http~http-1", api.HealthCritical)
	answers := recordAnswers(t, p, "/v1/agent/services", "/v1/agent/checks?filter="+withoutExpecting+"+and+Name+%21%3D+expired")
	packData(t, p, filepath.Join(folder, "checks.tar.gz"))
	return answers
}

func (n *recordedNotes) openChecks(t *testing.T, folder string) {
	p := launch(t, unpackedSettings(t, filepath.Join(folder, "checks.tar.gz"), recordedClient, false), configuredChecks("876000h"))
	expectAnswers(t, p, n.Checks, "", nil)
	expectStatus(t, p, "expired", api.HealthCritical) // with this TTL, only the recorded expiry makes it critical
	owners := map[string]string{"http": "http-1", "http~http-2": "http-2"}
	if n.Renamed == "http-1" {
		owners = map[string]string{"http": "http-2", "http~http-1": "http-1"}
	}
	for id, owner := range owners {
		if c := expectStatus(t, p, id, api.HealthPassing); c.ServiceID != owner { // it passes only if it runs
			t.Errorf("check %s belongs to %s, and belonged to %s", id, c.ServiceID, owner)
		}
	}
	// When the instance that holds the check ID "ttl" is deregistered, the ID returns to an
	// instance that had lost it. That check must still be critical.
	sendChanges(t, p, []recordedChange{{"/v1/agent/service/deregister/ttl-3", ""}})
	if c := expectStatus(t, p, "ttl", api.HealthCritical); c.ServiceID != "ttl-1" {
		t.Errorf("the TTL check is %+v, want that of ttl-1", c)
	}
}

// expectStatus waits until a check of the agent has a status, and returns it.
func expectStatus(t *testing.T, p *proctest.Agent, id, status string) (c api.AgentCheck) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprintf("check %s is %s", id, status), func(ctx context.Context) error {
		var checks map[string]api.AgentCheck
		err := p.Get(ctx, "/v1/agent/checks", &checks)
		if c = checks[id]; err == nil && c.Status != status {
			err = fmt.Errorf("the checks are %+v", checks)
		}
		return err
	})
	return c
}

// recordRemovals records the data of a server on which a service and a tag have lost their last
// instance. A Raft snapshot covers both changes, so a later version cannot learn of them by
// replaying the log.
func recordRemovals(t *testing.T, binary, folder string) {
	t.Helper()
	p := launchBinary(t, binary, recordedSettings(t, recordedServer, true))
	p.AwaitLeader(t)
	register := func(node, service, tag string) recordedChange {
		return recordedChange{"/v1/catalog/register", fmt.Sprintf(`{"Node":%q,"Address":"10.13.0.1","Service":{"Service":%q,"Tags":[%q]}}`, node, service, tag)}
	}
	sendChanges(t, p, []recordedChange{
		register("gone", "billing", "v1"), {"/v1/catalog/deregister", `{"Node":"gone"}`},
		register("demoted", "db", "primary"), register("demoted", "db", "replica"),
	})
	awaitStoredSnapshot(t, p)
	packData(t, p, filepath.Join(folder, "removals.tar.gz"))
}

// openRemovals starts the server that [recordRemovals] recorded, and looks up the removed service
// and the removed tag. "muster doctor" reports such lookups only if the server remembers the
// removal.
func openRemovals(t *testing.T, folder string) {
	p := startServer(t, unpackedSettings(t, filepath.Join(folder, "removals.tar.gz"), recordedServer, true))
	type finding struct{ Kind, Node, Service string }
	for name, want := range map[string]finding{"billing": {"service-missing", "gone", "billing"}, "primary.db": {"tag-missing", "demoted", "db"}} {
		eventually(t, settleLimit, "the doctor reports the lookups of "+name, func(ctx context.Context) error {
			if _, err := lookupDNS(ctx, p, name+".service.consul.", dns.TypeA); err != nil {
				return err
			}
			var got struct{ Findings []finding }
			err := p.Get(ctx, "/v1/operator/doctor", &got)
			if err == nil && !slices.Contains(got.Findings, want) {
				err = fmt.Errorf("the findings are %+v", got.Findings)
			}
			return err
		})
	}
}

var formerPort = fmt.Sprint("-server-port=", recordedServerPort)

// recordReplacement records a server whose cluster was recovered from quorum loss while the server
// was stopped. It saves the data in three states: before the server meets the recovered cluster,
// afterwards, and as a copy that has refused to join. It returns the beginning of the server's
// error.
func recordReplacement(t *testing.T, binary, folder string) string {
	t.Helper()
	former, successor := recordedSettings(t, recordedFormer, true), recordedSettings(t, recordedSuccessor, true)
	p := launchBinary(t, binary, former, formerPort)
	expectPorts(t, p, "consul.service.consul.", recordedServerPort) // the cluster has an ID
	backup := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(backup, saveSnapshot(t, p), 0o600); err != nil {
		t.Fatal(err)
	}
	p.Stop(t, syscall.SIGTERM)

	prepareWithBinary(t, binary, successor, backup)
	p = launchBinary(t, binary, successor)
	awaitIdentity(t, p)
	packData(t, p, filepath.Join(folder, "successor.tar.gz"))

	p = launchBinary(t, binary, former, formerPort)
	eventually(t, settleLimit, "the former server records its outage", func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(former.DataDir(), "raft", "outages.json"))
		if err == nil && !strings.Contains(string(text), "From") {
			err = fmt.Errorf("it has %s", text)
		}
		return err
	})
	packData(t, p, filepath.Join(folder, "former.tar.gz"))

	launchBinary(t, binary, successor).AwaitLeader(t)
	join := "-retry-join=" + successor.GossipAddress()
	p = launchBinary(t, binary, former, formerPort, join)
	expectFailure(t, p, replacedText)
	packDirectory(t, former, filepath.Join(folder, "replaced.tar.gz"))
	_, details, _ := strings.Cut(p.Output(), replacedText)
	details, _, _ = strings.Cut(details, " To join")

	copied := unpackedSettings(t, filepath.Join(folder, "former.tar.gz"), recordedFormer, true)
	prepareFromOwnData(t, binary, copied)
	expectFailure(t, launchBinary(t, binary, copied, join), copyText)
	packDirectory(t, copied, filepath.Join(folder, "copy.tar.gz"))
	return replacedText + details
}

// replacedText is part of the error of a server whose cluster was replaced by a recovery. copyText
// is part of the error of a server whose data may be a copy of another server's.
const (
	replacedText = "was replaced by a recovery at "
	copyText     = "may be a copy of a member's data"
)

func (n *recordedNotes) openReplacement(t *testing.T, folder string) {
	former := func(file string) *proctest.Config {
		return unpackedSettings(t, filepath.Join(folder, file), recordedFormer, true)
	}
	expectFailure(t, launch(t, former("replaced.tar.gz")), n.Replaced)
	expectFailure(t, launch(t, former("copy.tar.gz")), copyText)

	// Start the recovered server, and then prepare a former server for a recovery of its own. The
	// former server must stop. Its recorded address shows that it is no copy, and the recorded
	// outage shows that the other recovery has replaced it.
	successor := startServer(t, unpackedSettings(t, filepath.Join(folder, "successor.tar.gz"), recordedSuccessor, true))
	s := former("former.tar.gz")
	prepareFromOwnData(t, binary(t), s)
	expectFailure(t, launch(t, s, formerPort, "-retry-join="+successor.GossipAddress()), replacedText)
}

// prepareFromOwnData makes the next start of a stopped server a recovery from quorum loss.
func prepareFromOwnData(t *testing.T, binary string, s *proctest.Config) {
	t.Helper()
	if got := resultOf(t, exec.Command(binary, "operator", "raft", "recover", "-write", s.DataDir())); got.Code != 0 {
		t.Fatalf("cannot prepare the recovery: %+v", got)
	}
}

// expectFailure waits until an agent has exited with an error that contains a text.
func expectFailure(t *testing.T, p *proctest.Agent, text string) {
	t.Helper()
	if code := p.Wait(t); code == 0 || !strings.Contains(p.Output(), text) {
		t.Fatalf("the agent exited with %d, want an error with %q", code, text)
	}
}
