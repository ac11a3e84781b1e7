package e2e

// This file creates and checks the data that log protocol 10 added, in release 0.6.

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// labeledService is the name of a service whose traffic policy publishes the weight in a metadata key and a tag.
type labeledService string

// createLabeledService creates a labeledService. It also edits the traffic policies of other
// services, in each way that keeps or removes the labels (WeightMeta and WeightTag).
func createLabeledService(t *testing.T, p *proctest.Agent, name string) labeledService {
	t.Helper()
	s := labeledService(name + "-labeled")
	const labels = `{"WeightMeta":"weight","WeightTag":"weight=","MinHealthyPercent":1}`
	policy := "/v1/traffic/" + string(s)
	sendChanges(t, p, []recordedChange{
		{"/v1/catalog/register", fmt.Sprintf(`{"Node":%q,"Address":"10.7.0.1","Service":{"Service":%[1]q,"Tags":["v1"],"Port":80}}`, s)},
		{policy, labels}, s.setWeight(7),
		{policy + "-no-meta", labels}, {policy + "-no-meta", `{"WeightMeta":""}`},
		{policy + "-no-tag", labels}, {policy + "-no-tag", `{"WeightTag":""}`},
		{policy + "-only-labels", labels}, {policy + "-deleted", labels},
	})
	deletePolicyByIndex(t, p, policy+"-only-labels", false)
	deletePolicyByIndex(t, p, policy+"-deleted", true)
	s.expectWeight(t, p, 7)
	return s
}

func deletePolicyByIndex(t *testing.T, p *proctest.Agent, path string, all bool) {
	t.Helper()
	var policy struct{ ModifyIndex uint64 }
	if err := p.Get(t.Context(), path, &policy); err != nil {
		t.Fatal(err)
	}
	sendChange(t, p, http.MethodDelete, recordedChange{path: fmt.Sprintf("%s?cas=%d&all=%t", path, policy.ModifyIndex, all)})
}

// setWeight returns a request that sets the weight of the tag v1. The request omits WeightMeta and
// WeightTag, so the policy keeps their values.
func (s labeledService) setWeight(weight int) recordedChange {
	return recordedChange{"/v1/traffic/" + string(s), fmt.Sprintf(`{"Weights":[{"Tag":"v1","Weight":%d}]}`, weight)}
}

func (s labeledService) expectWeight(t *testing.T, p *proctest.Agent, weight int) {
	t.Helper()
	want := fmt.Sprint(weight)
	eventually(t, settleLimit, string(s)+" publishes the weight "+want, func(context.Context) error {
		entries, _, err := p.Client.Health().Service(string(s), "", true, nil)
		if err != nil || len(entries) != 1 {
			return fmt.Errorf("it has %d instances: %v", len(entries), err)
		}
		if got := entries[0].Service; got.Meta["weight"] != want || !slices.Contains(got.Tags, "weight="+want) {
			return fmt.Errorf("it has the metadata %v and the tags %v", got.Meta, got.Tags)
		}
		return nil
	})
}

// use checks that the weight in the metadata key and in the tag changes when the policy's weight
// changes.
func (s labeledService) use(t *testing.T, p *proctest.Agent) {
	t.Helper()
	s.expectWeight(t, p, 7)
	sendChanges(t, p, []recordedChange{s.setWeight(9)})
	s.expectWeight(t, p, 9)
}

// prepareRecovery stops a server, and makes its next start a recovery from quorum loss. A recovery
// begins a new generation, which tells agents that the servers may have lost data.
func prepareRecovery(t *testing.T, p *proctest.Agent) {
	t.Helper()
	// Wait for the leader's own catalog entry. The leader records the protocol version before that
	// entry, and a recovery begins a new generation only if that version is recorded.
	expectPorts(t, p, "consul.service.consul.", uint16(p.Ports.Server))
	p.Stop(t, syscall.SIGTERM)
	prepareFromOwnData(t, p.Binary, p.Config)
}

var recoveredFlags = []string{"-hcl=" + bootstrapACLs, "-hcl=" + inSharedNode, "-hcl=" + logOnly}

// recordRecovered records a server whose log holds a recovery, a restore that keeps registrations and drains, and the
// move of a shared instance. It also records the discovery cache of a client agent of that server.
func recordRecovered(t *testing.T, binary, folder string, want *recorded) {
	t.Helper()
	s := recordedSettings(t, recordedRecovered, true)
	p := launchBinary(t, binary, s, recoveredFlags...)
	p.AwaitLeader(t)
	prepareRecovery(t, p)
	p = launchBinary(t, binary, s, recoveredFlags...)
	p.AwaitLeader(t)

	register := func(service string, port int, checks string) recordedChange {
		return recordedChange{"/v1/agent/service/register", fmt.Sprintf(
			`{"Name":%q,"ID":"%[1]s-%[2]d","Address":"10.8.0.1","Port":%[2]d,"Checks":[%[3]s]}`, service, port, checks)}
	}
	const passing = `{"TTL":"24h","Status":"passing"}`
	sendChanges(t, p, []recordedChange{register("kept", 101, passing), register("kept", 102, passing), register("kept", 103, "")})
	drained := createDrainedService(t, p, "kept")
	snapshot := saveSnapshot(t, p)
	drained.edit(t, p)
	sendChanges(t, p, []recordedChange{
		{"/v1/agent/service/deregister/kept-102", ""}, // returns as critical
		{"/v1/agent/service/deregister/kept-103", ""}, // does not return, because it has no check
		register("kept", 104, passing),
		drained.drainHost(131, false),
		joiningAgent,
	})
	restoreThroughLog(t, p, snapshot, "restored")
	expectPorts(t, p, "kept.service.consul.", 101, 104)
	expectPorts(t, p, "joining.service.consul.", 141)
	drained.expectPorts(t, p, 135, 136)

	const moved = `{"Name":"moved","Address":%q,"Port":105,"Check":` + passing + `}`
	sendChanges(t, p, []recordedChange{
		{"/v1/agent/service/register", fmt.Sprintf(moved, "10.8.0.1")},
		{"/v1/agent/check/fail/service:moved", ""},
		{"/v1/agent/service/maintenance/moved?enable=true", ""},
		{"/v1/agent/service/register", fmt.Sprintf(moved, "10.8.0.2")},
	})
	expectPorts(t, p, "moved.service.consul.", 105)

	want.Cache = recordCache(t, p, folder)
	want.Recovered = recordAnswers(t, p, "/v1/kv/restored", "/v1/health/service/kept", "/v1/health/service/moved",
		"/v1/health/service/joining", "/v1/drains")
	want.Clusters[recordedRecovered] = awaitIdentity(t, p)
	want.NodeIDs[recordedRecovered] = packData(t, p, filepath.Join(folder, "recovered.tar.gz"))
}

// openRecovered starts the server that [recordRecovered] recorded. It also starts a client agent,
// which must answer from the recorded cache before it joins the server.
func openRecovered(t *testing.T, folder string, want recorded) {
	client := want.Cache.open(t, folder)
	p := startServer(t, unpackedSettings(t, filepath.Join(folder, "recovered.tar.gz"), recordedRecovered, true), recoveredFlags...)
	expectAnswers(t, p, want.Recovered, want.NodeIDs[recordedRecovered], nil)
	want.expectIdentity(t, p, recordedRecovered)
	want.Cache.expectSameGeneration(t, client, p)
}
