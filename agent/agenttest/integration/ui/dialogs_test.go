package ui_test

// These tests check that a confirmation dialog says all that its action does.

import (
	"fmt"
	"net/http"
	"path"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// lockKey creates a session from the given JSON fields, and lets it lock a key.
func lockKey(t *testing.T, a *agenttest.Agent, key, fields string) (session string) {
	a.Put(t, "/v1/session/create", fmt.Sprintf(`{"Name": %q, %s}`, key, fields))
	for _, s := range getJSON[[]struct{ ID, Name string }](t, a, "/v1/session/list") {
		if s.Name == key {
			session = s.ID
		}
	}
	a.Put(t, "/v1/kv/"+key+"?acquire="+session, "")
	return session
}

func admitHiddenLocks(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	session := lockKey(t, a, "app/secret", `"Behavior": "delete"`)
	a.Put(t, "/v1/kv/app/open", "")
	secret := integration.Grant(t, a, 1, `session_prefix "" { policy = "write" } key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" }`)
	a.Put(t, "/v1/acl/token/00000000-0000-0000-0000-000000000002", `{"Policies": [{"Name": "policy-1"}]}`)
	expectAdmission := func() {
		b.open("#/sessions/" + session)
		b.click(".detail button", "Destroy session")
		b.until(`one('dialog', 'keys that you may not read. Those keys are deleted too') && !one('dialog', 'holds no locks')`)
		b.review("hidden-locks")
		b.click("dialog button", "Cancel")
		b.until(`one('h2', '0 visible locks') && one('.detail', 'Locks on keys that you may not read are not listed')`)
		b.review("hidden-locks-page")
		b.open("#/keys/app/")
		b.click(".detail button", "Delete folder")
		b.until(`one('dialog', '1 key will be deleted') && one('dialog', 'may not read')`)
		b.click("dialog button", "Cancel")
	}
	b.visit(t, a.URL("/ui/"))
	expectAdmission() // without a token, the agent does not say that it has hidden results
	b.open("#/access")
	b.logIn(secret)
	expectAdmission()
}

func nameEndedSessions(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	a.Put(t, "/v1/catalog/register", `{"Node": "db-1", "Address": "192.0.2.1", "Service": {"Service": "db"},
		"Check": {"CheckID": "up", "Name": "up", "ServiceID": "db", "Status": "passing"}}`)
	lockKey(t, a, "db/primary", `"Node": "db-1", "NodeChecks": [], "ServiceChecks": [{"ID": "up"}], "Behavior": "delete"`)
	lockKey(t, a, "db/backup", `"Node": "db-1", "NodeChecks": []`)
	site := newFaultySite(t, a)
	ask := func(view, want string) {
		b.t.Helper()
		b.open(view)
		b.until(fmt.Sprintf(`one('h1').textContent.endsWith(%q)`, " "+path.Base(view)))
		b.click(".detail button", "Deregister")
		b.until(want)
	}
	cancel := func() { b.click("dialog button", "Cancel") }
	b.visit(t, site.URL+"/ui/#/access")
	b.logIn(integration.ManagementToken)
	ask("#/services/db", `one('dialog', 'ends 1 session') && one('dialog', '1 key will be deleted: db/primary') && !one('dialog', 'db/backup') && !one('dialog', 'may not read')`)
	b.review("deregister-instance")
	cancel()
	ask("#/nodes/db-1", `one('dialog', 'ends 2 sessions') && one('dialog', 'deleted: db/primary') && one('dialog', 'released: db/backup') && !one('dialog', 'may not read')`)
	b.review("deregister-node")
	cancel()

	site.intercept("GET /v1/session/", outOfOrder)
	ask("#/nodes/db-1", `one('dialog', 'The sessions could not be read')`)
	cancel()
	site.repair()

	b.open("#/access")
	b.logIn(integration.Grant(t, a, 1, `node_prefix "" { policy = "write" }`))
	ask("#/nodes/db-1", `one('dialog', 'instances that you may not read') && one('dialog', 'sessions that you may not read')`)
	b.review("deregister-hidden")
}

func warnOfOwnToken(t *testing.T, b *browser) {
	startAsManager(t, b)
	b.click(".rows a", "Initial Management Token")
	b.click(".detail button", "Delete")
	b.until(`one('dialog', 'You are logged in with this token')`)
	b.review("delete-own-token")
}

func removeDeadServer(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 3, 0, withUI())
	a, dead := c.Leader(), c.Followers()[0]
	if err := dead.Stop(); err != nil {
		t.Fatal(err)
	}
	b.visit(t, a.URL("/ui/#/nodes/"+dead.Name))
	b.click(".detail button", "Deregister")
	b.until(`one('dialog', 'loses its vote') && one('dialog', 'leaves 2 voters, and a quorum needs 2')`)
	b.review("deregister-server")
	b.click("dialog button", "Deregister")
	b.until(`one('.head', 'Node not found')`)
	awaitRemoval(t, a, 2)
}

// pruneLeftServer follows the overview's advice for a server that "muster force-leave" has removed.
func pruneLeftServer(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 3, 0, withUI())
	a, dead := c.Leader(), c.Followers()[0]
	if err := dead.Stop(); err != nil {
		t.Fatal(err)
	}
	integration.AwaitResponse(t, a, "GET /v1/health/state/critical", http.StatusOK, "serfHealth")
	a.Put(t, "/v1/agent/force-leave/"+dead.Name, "")
	b.visit(t, a.URL("/ui/"))
	b.until(fmt.Sprintf(`one('.finding', 'force-leave -prune %s')`, dead.Name))
	b.review("left-server-overview")
	b.until(`(one('.finding', 'force-leave -prune').querySelector('a').click(), true)`)
	b.until(`one('button', 'Remove from the member list')`)
	b.review("left-server")
	b.click("button", "Remove from the member list")
	b.until(`one('dialog')`)
	b.review("prune")
	b.click("dialog button", "Remove")
	b.until(`one('.outcome', 'Removed') && !one('button', 'Remove from the member list')`)
	awaitRemoval(t, a, 2)
}

// awaitRemoval waits until the member list and the Raft configuration have the given size.
func awaitRemoval(t *testing.T, a *agenttest.Agent, left int) {
	agenttest.Eventually(t, "the server is removed", func() error {
		members, raft := getJSON[[]any](t, a, "/v1/agent/members"), getJSON[struct{ Servers []any }](t, a, "/v1/operator/raft/configuration")
		return integration.Check(len(members) == left && len(raft.Servers) == left, "got %d members and %d Raft peers", len(members), len(raft.Servers))
	})
}
