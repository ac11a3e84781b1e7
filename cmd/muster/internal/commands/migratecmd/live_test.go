package migratecmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// In these tests, a second Muster cluster takes the place of Consul.

func TestChangesAndConflicts(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	source, target := startAgent(t, "old", withACLs), startAgent(t, "new", withDNSToken, encrypted)
	p := newPair(t, source.HTTP, target.HTTP)
	named := func(name string) string { return ` {"Name":"` + name + `","Service":{"Service":"web"}}` }
	a, b := created(t, source, "POST query"+named("a")), created(t, source, "POST query"+named("b"))
	policy := created(t, source, `PUT acl/policy {"Name":"p"}`)
	token := created(t, source, `PUT acl/token {"Policies":[{"Name":"p"}],"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"web"}}]}`)
	for _, request := range []string{"PUT kv/a 1", "PUT kv/b 1", registration("kept", 1, "passing"), registration("gone", 1, "passing")} {
		call(t, source, request, 200)
	}
	call(t, target, registration("mine", 1, "warning"), 200)
	p.expect("", 0, "!mine")
	p.expect("-write-back", 0, "create node mine (in Consul)")
	call(t, source, "GET health/service/web", 200, `"muster-mirror":"muster"`, "warning")
	p.expect("-write-back", 0, "!mine", "!kept", "!token", "!query")

	for _, request := range []string{"PUT kv/a?flags=1 1", "DELETE kv/b", "DELETE acl/policy/" + policy,
		"PUT query/" + a + named("c"), "PUT query/" + b + named("a"), "PUT query/" + a + named("b"),
		registration("kept", 2, "critical"), `PUT catalog/deregister {"Node":"gone"}`} {
		call(t, source, request, 200)
	}
	call(t, target, `PUT catalog/deregister {"Node":"mine"}`, 200)
	p.expect("-write-back", 0, "update key a", "delete key b", "delete policy p", "update token "+token, "update query a", "update query b",
		"update node kept", "delete node gone", "delete node mine (in Consul)")
	p.expect("-dry-run -write-back", 0, "!key", "!token", "!query", "!policy", "!kept", "!gone", "!mine")
	call(t, target, "GET query/"+a, 200, `"Name":"b"`)

	// A token is not copied without its policy, which might deny access.
	own := created(t, target, `PUT acl/policy {"Name":"both"}`)
	created(t, source, `PUT acl/policy {"Name":"both"}`)
	dependent := created(t, source, `PUT acl/token {"Policies":[{"Name":"both"}]}`)
	call(t, source, "DELETE acl/token/"+token, 200)
	call(t, source, registration("twice", 1, "passing"), 200)
	call(t, target, registration("twice", 2, "passing"), 200)
	p.expect("-write-back", 0, "conflict policy both", "conflict token "+dependent, "conflict node twice", "delete token "+token)
	p.expect("-finish", 1, "policy both")
	call(t, target, "DELETE acl/policy/"+own, 200)
	p.expect("-finish", 2, "create token "+dependent, "delete node old", "unresolved conflicts: 1.", "!can be stopped")
	call(t, target, "GET catalog/nodes", 200, "kept", `!"old"`, "!muster-mirror")
	call(t, target, "GET catalog/node/twice", 200, `"Port":2`)
}

func TestHandoverAndUndo(t *testing.T) {
	t.Parallel()
	source, target := startAgent(t, "old"), startAgent(t, "new", encrypted)
	p := newPair(t, source.HTTP, target.HTTP)
	call(t, source, "PUT kv/app/a 1", 200)
	p.expect("", 0)
	call(t, source, "PUT kv/app/a 2", 200)

	// Simulate a concurrent pass that has read the key's old value, and tries to import it just
	// before Muster becomes the owner.
	var steps, late atomic.Int32
	racing := intercept(t, target, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && r.URL.Path == "/v1/"+routeStep && steps.Add(1) > 1 {
			status, _, _ := target.Do(r.Context(), http.MethodPut, "/v1/"+routeData, strings.NewReader(`{"Epoch":1,"Keys":[{"Key":"app/a","Value":"MQ=="}]}`))
			late.Store(int32(status))
		}
		return false
	})
	p.expect("-handover=app/ -http-addr="+racing, 0, "update key app/a", "Matching keys in Consul: 1.", "!Warning")
	if late.Load() != http.StatusConflict {
		t.Errorf("an import from before the handover returned %d", late.Load())
	}
	call(t, target, "GET kv/app/a?raw", 200, "2")
	call(t, target, "GET operator/migration", 200, `"app/"`)
	call(t, target, "PUT "+routeData+` {"Epoch":3,"DeleteKeys":["app/a"]}`, 409, "handed over")
	call(t, target, "DELETE kv/app?recurse", 409)
	call(t, target, `PUT txn [{"KV":{"Verb":"set","Key":"app/b"}},{"KV":{"Verb":"set","Key":"b"}}]`, 409)

	session := created(t, target, "PUT session/create")
	call(t, target, "PUT kv/app/a?acquire="+session+" 3", 200, "true")
	call(t, source, "PUT kv/app/late x", 200)
	p.expect("-handover=app/", 0, "conflict key app/late", "!app/a")
	p.expect("-handover=app/a -undo", 1, `part of the handed-over prefix "app/"`)
	p.expect("-handover=other/ -undo", 1, "not handed over")
	p.expect("-handover=app/ -undo", 1, "app/a (locked in Muster)", "app/a (differs", "app/late (differs")
	call(t, target, "PUT kv/app/a?release="+session+" 3", 200, "true")
	call(t, source, "DELETE kv/app/?recurse", 200)
	call(t, source, "PUT kv/app/a 3", 200)
	p.expect("-handover=app/ -undo", 0)
	call(t, target, "PUT kv/app/a 4", 409)
	p.expect("-handover=app/*", 0, "Warning: no key in Consul has this prefix")
	p.expect("-handover=app/* -undo", 0)
	p.expect("-finish", 0, "Consul can be stopped", "!Warning")
}

// A migration that is interrupted at any write can be run again. Raising Muster's Raft index does
// not lose concurrent writes.
func TestInterruptedRuns(t *testing.T) {
	t.Parallel()
	source := startAgent(t, "old")
	target := agenttest.Start(t, agenttest.OnDisk(t.TempDir()), agenttest.HCL(encrypted))
	for i := range 3 { // one batch each
		call(t, source, fmt.Sprintf("PUT kv/%d %s", i, strings.Repeat("x", maxBatchBytes/2)), 200)
	}
	var writes atomic.Int32
	var sessions sync.Map
	var writers sync.WaitGroup
	flaky := intercept(t, target, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut {
			return false
		}
		n := writes.Add(1)
		if n%2 == 0 {
			http.Error(w, "cut off", http.StatusBadGateway)
		}
		return n%2 == 0
	})
	for range 2 {
		writers.Go(func() {
			for writes.Load() < 2 && t.Context().Err() == nil {
				if status, text, _ := target.Do(t.Context(), http.MethodPut, "/v1/session/create", nil); status == http.StatusOK {
					sessions.Store(text, true)
				}
			}
		})
	}
	p := newPair(t, source.HTTP, flaky)
	for range 4 {
		p.expect("", 1, "cut off")
	}
	writers.Wait()
	target.Restart()
	newPair(t, source.HTTP, target.HTTP).expect("", 0, "!key")
	call(t, target, "PUT kv/0", 409)
	stored := call(t, target, "GET session/list", 200)
	for text := range sessions.Range {
		contains(t, stored, clitest.DecodeJSON[struct{ ID string }](t, text.(string)).ID)
	}
}

func TestFollow(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	source, target := startAgent(t, "old"), startAgent(t, "new", encrypted)
	var keyReads, idlePasses atomic.Int32
	var broken atomic.Bool
	from := intercept(t, source, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("recurse") {
			keyReads.Add(1)
		}
		if broken.Load() {
			panic(http.ErrAbortHandler)
		}
		return false
	})
	to := intercept(t, target, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/"+routeHeartbeat {
			idlePasses.Add(1)
		} else if r.Method == http.MethodPut {
			idlePasses.Store(0)
		}
		return false
	})
	call(t, source, "PUT kv/a 1", 200)
	var out clitest.Buffer
	ended := startFollow(t, newPair(t, from, to), &out)
	await := func(what string, done func() bool) {
		t.Helper()
		agenttest.Eventually(t, what, func() error {
			if !done() {
				return errors.New(out.String())
			}
			return nil
		})
	}
	awaitLine := func(text string, count int) {
		t.Helper()
		await(text, func() bool { return strings.Count(out.String(), text) >= count })
	}
	awaitLine("Following", 1)
	reads := keyReads.Load()
	for i, request := range []string{registration("ext", 1, "passing"), registration("ext", 2, "passing"), registration("ext", 2, "critical")} {
		call(t, source, request, 200)
		awaitLine("node ext", i+1)
	}
	call(t, target, "GET health/service/web", 200, `"Port":2`, "critical")
	await("passes write nothing", func() bool { return idlePasses.Load() >= 3 })
	status := call(t, target, "GET operator/migration", 200)
	await("LastPass advances", func() bool { return call(t, target, "GET operator/migration", 200) != status })
	if keyReads.Load() != reads && !strings.Contains(out.String(), "Warning") {
		t.Error("a change of the catalog caused a read of all keys")
	}
	call(t, source, "PUT kv/a 2", 200)
	awaitLine("update key a", 1)

	broken.Store(true)
	awaitLine("cannot reach Consul", 1)
	call(t, source, "DELETE kv/a", 200)
	broken.Store(false)
	awaitLine("delete key a", 1)
	newPair(t, source.HTTP, target.HTTP).expect("-finish", 0)
	if err := <-ended; err != nil || strings.Count(out.String(), "skip autopilot") != 1 {
		t.Errorf("-follow ended with %v, and must print each skip once:\n%s", err, &out)
	}
}

// startFollow runs -follow with a short interval.
func startFollow(t *testing.T, p pair, out *clitest.Buffer) <-chan error {
	var c command
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	c.Define(flags)
	err := flags.Parse(p.flags)
	consul, fromErr := connect(&c.from, true)
	muster, toErr := connect(&c.to, false)
	if err := errors.Join(err, fromErr, toErr); err != nil {
		t.Fatal(err)
	}
	m := &migrator{follow: true, streams: cli.Streams{Out: out, Err: out}, consul: consul, muster: muster}
	ended := make(chan error, 1)
	go func(ctx context.Context) { ended <- m.runFollow(ctx, 30*time.Millisecond) }(t.Context())
	return ended
}

// After a handover, a key that is deleted in Consul looks like one that is created in Muster. The
// latter is normal, so neither may count as a conflict, which would change the exit code.
func TestFinishNamesKeysThatOnlyMusterHas(t *testing.T) {
	t.Parallel()
	source, target := startAgent(t, "old"), startAgent(t, "new", encrypted)
	p := newPair(t, source.HTTP, target.HTTP)
	for _, key := range []string{"app/kept", "app/deleted", "other"} {
		call(t, source, "PUT kv/"+key+" 1", 200)
	}
	p.expect("", 0)
	p.expect("-handover=app/", 0)
	call(t, source, "DELETE kv/app/deleted", 200)
	call(t, source, "DELETE kv/other", 200)
	call(t, target, "PUT kv/app/new 1", 200)
	p.expect("-finish", 0, "or deleted in Consul", "\n  key app/deleted\n  key app/new\n", "!app/kept", "!\n  key other")
	call(t, target, "GET kv/app/deleted?raw", 200, "1")
}
