package agent_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
)

// checkReply sends "METHOD PATH", and compares the status and a part of the body.
func checkReply(t *testing.T, a *agenttest.Agent, request, body string, status int, part string) error {
	method, path, _ := strings.Cut(request, " ")
	code, text, err := a.Do(t.Context(), method, path, strings.NewReader(body))
	if err == nil && (code != status || !strings.Contains(text, part)) {
		err = fmt.Errorf("%s at %s: got %d %q, want %d with %q", request, a.Name, code, text, status, part)
	}
	return err
}

func wantReply(t *testing.T, a *agenttest.Agent, request, body string, status int, part string) {
	t.Helper()
	if err := checkReply(t, a, request, body, status, part); err != nil {
		t.Fatal(err)
	}
}

func awaitReply(t *testing.T, a *agenttest.Agent, request string, status int, part string) {
	t.Helper()
	agenttest.Eventually(t, "the response matches", func() error { return checkReply(t, a, request, "", status, part) })
}

func numberedGossipKey(n int) string {
	return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "gossip key no. %d", n))
}

func TestWANPoolOverHTTP(t *testing.T) {
	parallel.Long(t)
	agenttest.Virtual(t, testWANPoolOverHTTP)
}

func testWANPoolOverHTTP(t *testing.T) {
	f := agenttest.StartFederation(t, 2, 1, 1, agenttest.HCL(fmt.Sprintf(
		`encrypt = %q gossip_wan { probe_interval = "200ms" suspicion_mult = 150 }`, numberedGossipKey(1))))
	server, client, remote := f[0].Servers[0], f[0].Clients[0], f[1].Servers[0]
	join := func(address string) string { return "PUT /v1/agent/join/" + address + "?wan=1" }
	wantReply(t, server, join(remote.WANAddr()), "", 200, "")
	wantReply(t, client, join(remote.WANAddr()), "", 500, "Must be a server to join WAN cluster")
	wantReply(t, server, join(remote.GossipAddr()), "", 500, "it is in a LAN gossip pool")
	wantReply(t, client, "GET /v1/agent/members?wan=1", "", 200, "null")
	wantReply(t, server, "GET /v1/agent/members?wan=1&segment=_all", "", 200, `"Name":"s1.dc2"`)
	if got := stats(t, server); got["consul"]["known_datacenters"] != "2" || got["serf_wan"]["members"] != "2" {
		t.Errorf("the stats are %v and %v", got["consul"], got["serf_wan"])
	}
	awaitReply(t, client, "GET /v1/coordinate/datacenters", 200, `{"Datacenter":"dc2","AreaID":"wan","Coordinates":[{"Node":"s1"`)

	const keyring = " /v1/operator/keyring"
	key := func(n int) string { return fmt.Sprintf(`{"Key":%q}`, numberedGossipKey(n)) }
	pool := func(wan bool, dc string, n int) string {
		return fmt.Sprintf(`{"WAN":%v,"Datacenter":%q,"Segment":"","Keys":{%[3]q:2},"PrimaryKeys":{%[3]q:2},"NumNodes":2}`, wan, dc, numberedGossipKey(n))
	}
	awaitReply(t, client, "GET"+keyring, 200, pool(false, "dc2", 1))
	wantReply(t, client, "PUT"+keyring, key(2), 500, "dc2 (LAN) error: 2/2 nodes reported failure")
	wantReply(t, client, "POST"+keyring, key(2), 200, "")
	wantReply(t, server, "PUT"+keyring, key(2), 200, "")
	wantReply(t, remote, "DELETE"+keyring, key(1), 200, "")
	wantReply(t, client, "GET"+keyring+"?dc=dc9", "", 200, "["+pool(true, "dc1", 2)+","+pool(false, "dc1", 2)+","+pool(false, "dc2", 2)+"]")

	wantReply(t, client, "POST"+keyring, key(3), 200, "")
	if err := remote.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		wantReply(t, client, method+keyring, key(3), 500, "dc2 (LAN) error: ")
	}
	wantReply(t, client, "PUT"+keyring, key(3), 500, "nothing was changed")
	wantReply(t, client, "GET"+keyring+"?local-only=true", "", 200, fmt.Sprintf(
		`[{"WAN":false,"Datacenter":"dc1","Segment":"","Keys":{%q:2,%q:2},"PrimaryKeys":{%[1]q:2},"NumNodes":2}]`, numberedGossipKey(2), numberedGossipKey(3)))

	wantReply(t, server, "PUT /v1/agent/force-leave/s1.dc2?wan=1", "", 200, "")
	awaitReply(t, client, "GET /v1/catalog/datacenters", 200, `["dc1"]`)
	wantReply(t, server, "GET /v1/agent/members?wan=1", "", 200, `"Status":3`)
	wantReply(t, client, "PUT"+keyring, key(3), 200, "")
}
