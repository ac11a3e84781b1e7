package local

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestInstanceState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := newFakeCatalog()
		r := open(t, Config{CheckUpdateInterval: 5 * time.Minute})
		defer running(r, cat)()
		began := time.Now()
		up := ttl("up")
		up.Status, up.DeregisterCriticalServiceAfter = health.Warning, time.Hour
		add(t, r, web("web-1", up))
		add(t, r, web("web-2", ttl("other")))
		if err := r.AddCheck(t.Context(), authorizer, check.Definition{ID: "a-disk", Name: "disk", TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		if err := r.SetNodeMaintenance(t.Context(), authorizer, true, "new disk"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, ok := r.InstanceState("none"); ok {
			t.Error("an instance that nobody registered is known")
		}
		state, ok := r.InstanceState("web-1")
		if !ok || state.Service.ID != "web-1" || state.FromFile || !state.Synced || state.Refused {
			t.Errorf("got %+v, %v", state, ok)
		}
		var ids []string
		for _, c := range state.Checks {
			ids = append(ids, c.Check.ID)
		}
		expect(t, "checks", strings.Join(ids, " "), "_node_maintenance a-disk up")
		expect(t, "maintenance", state.Checks[0].Check.Notes, "new disk")
		c := state.Checks[2]
		if c.Definition.Status != health.Warning || !c.LastRun.IsZero() || !c.NextRun.Equal(began.Add(time.Hour)) || !c.OutputDue.IsZero() || c.Flaps != 0 || !c.Since.Equal(began) {
			t.Errorf("before the first update: %+v", c)
		}

		time.Sleep(time.Minute)
		update := func(status health.Status, output string) {
			t.Helper()
			if err := r.UpdateTTL(t.Context(), authorizer, "up", status, output); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		update(health.Passing, "200")
		update(health.Critical, "500")
		turned := time.Now()
		time.Sleep(time.Second)
		update(health.Critical, "501")
		state, _ = r.InstanceState("web-1")
		c = state.Checks[2]
		if c.Flaps != 2 || !c.Since.Equal(turned) || !c.RemoveAt.Equal(turned.Add(time.Hour)) || !c.LastRun.Equal(time.Now()) {
			t.Errorf("after three updates: %+v", c)
		}
		if wait := time.Until(c.OutputDue); c.Check.Output != "501" || wait <= 0 || wait > 8*time.Minute || cat.output("up") != "500" {
			t.Errorf("an output that waits: %q, due in %s; the catalog has %q", c.Check.Output, wait, cat.output("up"))
		}
	})
}

// InstanceState must not deadlock with concurrent TTL updates, which take the runner's lock and
// then the table's.
func TestInstanceStateWhileChecksTurn(t *testing.T) {
	r := open(t, Config{})
	defer running(r, newFakeCatalog())()
	add(t, r, web("web-1", ttl("up")))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 2000 {
			status := []health.Status{health.Passing, health.Critical}[i%2]
			if err := r.UpdateTTL(t.Context(), authorizer, "up", status, fmt.Sprint(i)); err != nil {
				t.Error(err)
			}
		}
	}()
	for {
		select {
		case <-done:
			return
		default:
			if _, ok := r.InstanceState("web-1"); !ok {
				t.Fatal("the instance is not there")
			}
		}
	}
}

// originCatalog is a fake catalog that records the origin of each write of an instance.
type originCatalog struct {
	*fakeCatalog
	origins chan string
}

func (c originCatalog) Register(ctx context.Context, by mvcc.WriteOptions, r *health.Register) error {
	err := c.fakeCatalog.Register(ctx, by, r)
	if r.Service != nil {
		o := by.Origin
		c.origins <- fmt.Sprintf("+%s %s %s", r.Service.ID, o.Address, o.Endpoint)
	}
	return err
}

func (c originCatalog) Deregister(ctx context.Context, by mvcc.WriteOptions, d *catalog.Deregister) error {
	err := c.fakeCatalog.Deregister(ctx, by, d)
	o := by.Origin
	c.origins <- fmt.Sprintf("-%s %s %s", d.ServiceID, o.Address, o.Endpoint)
	return err
}

// wroteOrigins returns a function that asserts the origins of the writes since its last call.
func wroteOrigins(t *testing.T, origins <-chan string) func(about, want string) {
	return func(about, want string) {
		t.Helper()
		synctest.Wait()
		var got []string
		for len(origins) > 0 {
			got = append(got, <-origins)
		}
		// Ignore repeated origins, because a write that has failed is tried again.
		expect(t, about, strings.Join(slices.Compact(got), ", "), want)
	}
}

func TestWritesNameWhoAskedForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := originCatalog{newFakeCatalog(), make(chan string, 100)}
		r := open(t, Config{})
		defer running(r, cat)()
		wrote := wroteOrigins(t, cat.origins)
		as := func(caller string) mvcc.WriteOptions {
			return mvcc.WriteOptions{Origin: mvcc.Origin{Node: "one", Address: caller, Endpoint: "PUT /v1/x"}}
		}
		register := func(caller string, port int) {
			t.Helper()
			reg := web("web-1", ttl("up"))
			reg.Service.Port = port
			if err := r.AddService(t.Context(), as(caller), reg, false); err != nil {
				t.Fatal(err)
			}
		}
		wrote("start", "")
		register("a:1", 80)
		wrote("registered", "+web-1 a:1 PUT /v1/x")
		register("b:1", 80)
		wrote("registered again, as it was", "")
		register("b:1", 81)
		wrote("registered anew", "+web-1 b:1 PUT /v1/x")

		// If another writer removes the instance, the agent's own anti-entropy sync is recorded as
		// the origin of the write that restores it.
		cat.mu.Lock()
		delete(cat.services, "web-1")
		cat.mu.Unlock()
		time.Sleep(3 * FullSyncInterval)
		wrote("full sync", "+web-1  anti-entropy")

		cat.setDown(&mvcc.Error{Code: mvcc.NoLeader, Text: "down"})
		register("c:1", 82)
		wrote("while nobody can be reached", "+web-1 c:1 PUT /v1/x")
		cat.setDown(nil)
		time.Sleep(3 * FullSyncInterval)
		wrote("later", "+web-1 c:1 PUT /v1/x")

		if err := r.RemoveService(t.Context(), as("d:1"), "web-1"); err != nil {
			t.Fatal(err)
		}
		wrote("removed", "-web-1 d:1 PUT /v1/x")

		gone := ttl("gone")
		gone.TTL, gone.DeregisterCriticalServiceAfter = time.Second, time.Minute
		add(t, r, web("web-2", gone))
		wrote("registered by the agent", "+web-2  anti-entropy")
		time.Sleep(2 * time.Minute)
		wrote("critical for too long", "-web-2  deregister_critical_service_after")
		expect(t, "still remembered", strings.Join(remembered(r), " "), "")
	})
}

// remembered returns the addresses of the clients whose changes have not been written to the
// catalog yet.
func remembered(r *Registry) (callers []string) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for _, s := range r.services {
		callers = append(callers, s.origin.Address)
	}
	for _, c := range r.checks {
		callers = append(callers, c.origin.Address)
	}
	return slices.DeleteFunc(callers, func(address string) bool { return address == "" })
}

// tokenCatalog is a fake catalog that records the token of each write.
type tokenCatalog struct {
	*fakeCatalog
	tokens chan string
}

func (c tokenCatalog) Register(ctx context.Context, by mvcc.WriteOptions, r *health.Register) error {
	var what []string
	if r.Service != nil {
		what = append(what, r.Service.ID)
	}
	for _, check := range r.Checks {
		what = append(what, check.ID)
	}
	if len(what) == 0 {
		what = append(what, "node")
	}
	c.tokens <- strings.Join(what, ",") + ":" + by.Token
	return c.fakeCatalog.Register(ctx, by, r)
}

func (c tokenCatalog) Deregister(ctx context.Context, by mvcc.WriteOptions, d *catalog.Deregister) error {
	c.tokens <- "-" + d.ServiceID + d.CheckID + ":" + by.Token
	return c.fakeCatalog.Deregister(ctx, by, d)
}

// fakeTokens implements [Tokens]. Each token is named after its purpose.
type fakeTokens struct{}

func (fakeTokens) Agent() string   { return "agent" }
func (fakeTokens) Files() string   { return "files" }
func (fakeTokens) Default() string { return "default" }

// An entry that was registered with a token is written with that token, also after a restart. Other
// entries, and removals, use the agent's own tokens.
func TestWritesCarryTheTokenOfTheRegistration(t *testing.T) {
	folder := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		cat := tokenCatalog{newFakeCatalog(), make(chan string, 100)}
		r := open(t, Config{DataDir: folder, Tokens: fakeTokens{}})
		stop := running(r, cat)
		wrote := func(about, want string) {
			t.Helper()
			synctest.Wait()
			var got []string
			for len(cat.tokens) > 0 {
				got = append(got, <-cat.tokens)
			}
			expect(t, about, strings.Join(got, " "), want)
		}
		do := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		wrote("start", "node:agent")
		mine := web("web-1", ttl("up"))
		mine.Token = "mine"
		do(r.AddService(t.Context(), authorizer, mine, false))
		wrote("an instance with its check", "web-1,up:mine")
		for _, d := range []check.Definition{{ID: "disk", Name: "disk", TTL: time.Hour, Token: "other"}, ttl("mem")} {
			do(r.AddCheck(t.Context(), authorizer, d))
		}
		wrote("checks", "disk:other mem:default")
		do(r.UpdateTTL(t.Context(), mvcc.WriteOptions{Token: "caller"}, "up", health.Passing, ""))
		wrote("what a check says", "up:mine")
		do(r.SetNodeMaintenance(t.Context(), mvcc.WriteOptions{Token: "operator"}, true, ""))
		wrote("maintenance", "_node_maintenance:operator")
		stop()

		cat.lose()
		r = open(t, Config{DataDir: folder, Tokens: fakeTokens{}})
		defer running(r, cat)()
		const repeated = "mem:default _node_maintenance:operator" // failing node checks precede instances
		wrote("after a restart, to an empty catalog",
			"node:agent _node_maintenance:operator disk:other mem:default "+repeated+" disk:other web-1,up:mine")
		do(r.RemoveCheck(t.Context(), mvcc.WriteOptions{Token: "caller"}, "disk"))
		do(r.RemoveService(t.Context(), mvcc.WriteOptions{Token: "caller"}, "web-1"))
		wrote("removed", "-disk:agent -web-1:agent")
		configured := web("web-2", ttl("own"))
		configured.Token = "file"
		do(r.Load([]check.Registration{configured, web("web-3")}, nil))
		wrote("from the configuration", repeated+" web-2,own:file web-3:files")
		do(r.UpdateTTL(t.Context(), authorizer, "own", health.Passing, ""))
		wrote("what its check says", "own:file")
	})
}

// checkOrigins is a fake catalog that records the origin of each write of checks without their
// instance.
type checkOrigins struct {
	*fakeCatalog
	origins chan string
}

func (c checkOrigins) Register(ctx context.Context, by mvcc.WriteOptions, r *health.Register) error {
	err := c.fakeCatalog.Register(ctx, by, r)
	o := by.Origin
	for _, check := range r.Checks {
		c.origins <- fmt.Sprintf("+%s %s %s %s", check.ID, check.Status, o.Address, o.Endpoint)
	}
	return err
}

func (c checkOrigins) Deregister(ctx context.Context, by mvcc.WriteOptions, d *catalog.Deregister) error {
	err := c.fakeCatalog.Deregister(ctx, by, d)
	o := by.Origin
	c.origins <- fmt.Sprintf("-%s %s %s", d.CheckID, o.Address, o.Endpoint)
	return err
}

func TestWritesOfChecksNameWhoAskedForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := checkOrigins{newFakeCatalog(), make(chan string, 100)}
		r := open(t, Config{})
		defer running(r, cat)()
		wrote := wroteOrigins(t, cat.origins)
		as := func(caller, endpoint string) mvcc.WriteOptions {
			return mvcc.WriteOptions{Origin: mvcc.Origin{Node: "one", Address: caller, Endpoint: endpoint}}
		}
		do := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		up := ttl("up")
		do(r.AddService(t.Context(), as("a:1", "PUT /register"), web("web-1", up), false))
		wrote("registered with its instance", "+up critical a:1 PUT /register")

		do(r.SetServiceMaintenance(t.Context(), as("b:1", "PUT /maintenance"), "web-1", true, ""))
		wrote("into maintenance", "+_service_maintenance:web-1 critical b:1 PUT /maintenance")
		do(r.SetServiceMaintenance(t.Context(), as("b:2", "PUT /maintenance"), "web-1", true, ""))
		wrote("as it was", "")
		do(r.SetServiceMaintenance(t.Context(), as("b:3", "PUT /maintenance"), "web-1", false, ""))
		wrote("out of maintenance", "-_service_maintenance:web-1 b:3 PUT /maintenance")
		do(r.SetNodeMaintenance(t.Context(), as("b:4", "PUT /maintenance"), true, ""))
		wrote("the node into maintenance", "+_node_maintenance critical b:4 PUT /maintenance")

		do(r.UpdateTTL(t.Context(), as("c:1", "PUT /pass"), "up", health.Passing, "well"))
		wrote("said to pass", "+up passing c:1 PUT /pass")
		do(r.UpdateTTL(t.Context(), as("c:2", "PUT /pass"), "up", health.Passing, "well"))
		time.Sleep(up.TTL + time.Second)
		wrote("not said any more", "+up critical  anti-entropy")

		disk := check.Definition{ID: "disk", Name: "Disk", TTL: time.Hour}
		do(r.AddCheck(t.Context(), as("d:1", "PUT /check"), disk))
		wrote("a check alone", "+disk critical d:1 PUT /check")
		do(r.AddCheck(t.Context(), as("d:2", "PUT /check"), disk))
		wrote("the same again", "")
		do(r.RemoveCheck(t.Context(), as("d:3", "PUT /uncheck"), "disk"))
		wrote("it goes", "-disk d:3 PUT /uncheck")

		// Two clients make changes while no server is reachable. Each later write must name the
		// client that requested it.
		cat.setDown(&mvcc.Error{Code: mvcc.NoLeader, Text: "down"})
		do(r.UpdateTTL(t.Context(), as("e:1", "PUT /pass"), "up", health.Passing, "well"))
		do(r.SetServiceMaintenance(t.Context(), as("e:2", "PUT /maintenance"), "web-1", true, ""))
		synctest.Wait()
		for len(cat.origins) > 0 {
			<-cat.origins
		}
		cat.setDown(nil)
		time.Sleep(up.TTL / 2)
		wrote("later", "+_service_maintenance:web-1 critical e:2 PUT /maintenance, +up passing e:1 PUT /pass")
		expect(t, "still remembered", strings.Join(remembered(r), " "), "")
	})
}

// TestDenied uses a catalog that denies the writes of the node and of an instance without a token.
// An instance with a token is still written, and the denied entries follow once they are allowed.
func TestDenied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := tokenCatalog{newFakeCatalog(), make(chan string, 1000)}
		cat.node = &catalog.Node{Name: "n1"}
		cat.fault = func(c *health.Register) error {
			if c.Service != nil && c.Service.ID == "web-1" && c.SkipNodeUpdate {
				return nil
			}
			return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied"}
		}
		var blocked []string
		r := open(t, Config{Tokens: fakeTokens{}, Metrics: onBlocked{do: func(what, change string) { blocked = append(blocked, what+"."+change) }}})
		defer running(r, cat)()
		for _, id := range []string{"web-1", "web-2"} {
			if err := r.AddService(t.Context(), authorizer, web(id), false); err != nil {
				t.Fatal(err)
			}
		}
		services := func() string {
			cat.mu.Lock()
			defer cat.mu.Unlock()
			return strings.Join(slices.Sorted(maps.Keys(cat.services)), " ")
		}
		synctest.Wait()
		expect(t, "while it is denied", services(), "web-1")
		expect(t, "what is counted", strings.Join(blocked, " "), "node.registration service.registration")
		cat.mu.Lock()
		cat.fault = nil
		cat.mu.Unlock()
		r.TokensChanged()
		time.Sleep(ReplacedInterval + 2*MoveStagger)
		synctest.Wait()
		expect(t, "with another token", services(), "web-1 web-2")
	})
}

// TestUnknownAgentToken starts an agent before its agent token exists. Registrations with a valid
// token do not wait for it, and the full sync resumes soon after the token is created.
func TestUnknownAgentToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := readDenied{newFakeCatalog(), new(atomic.Bool)}
		cat.denies.Store(true)
		r := open(t, Config{Tokens: fakeTokens{}})
		if err := r.AddService(t.Context(), authorizer, web("web-1"), false); err != nil {
			t.Fatal(err)
		}
		defer running(r, cat)()
		synctest.Wait()
		expect(t, "before", cat.wrote(), "+node +web-1")
		cat.lose()
		cat.denies.Store(false)
		time.Sleep(4 * StartRetryInterval)
		synctest.Wait()
		expect(t, "after", cat.wrote(), "+node +web-1")
	})
}

// readDenied is a fake catalog that denies all reads while its flag is set.
type readDenied struct {
	*fakeCatalog
	denies *atomic.Bool
}

func (c readDenied) NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
	if c.denies.Load() {
		return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	}
	return c.fakeCatalog.NodeServices(ctx, o, q)
}

func TestRemovalsOfFileServicesNameTheirCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := originCatalog{newFakeCatalog(), make(chan string, 100)}
		r := open(t, Config{})
		defer running(r, cat)()
		wrote := wroteOrigins(t, cat.origins)
		load := func(services ...check.Registration) {
			t.Helper()
			if err := r.Load(services, nil); err != nil {
				t.Fatal(err)
			}
		}
		wrote("start", "")
		gone := ttl("gone")
		gone.TTL, gone.DeregisterCriticalServiceAfter = time.Second, time.Minute
		load(web("web-1", gone))
		wrote("loaded", "+web-1  anti-entropy")
		time.Sleep(2 * time.Minute)
		wrote("critical for too long", "-web-1  deregister_critical_service_after in a file")
		load(web("web-1", gone))
		wrote("reloaded", "+web-1  anti-entropy")
		load()
		wrote("deleted from the files", "-web-1  reload")
	})
}

func TestChecksLeftBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{})
		defer running(r, newFakeCatalog())()
		synctest.Wait()
		leftBehind := func(about, want string) {
			t.Helper()
			state, _ := r.InstanceState("web-1")
			var got []string
			for _, c := range state.Checks {
				if c.LeftBehind {
					got = append(got, c.Check.ID)
				}
			}
			expect(t, about, strings.Join(got, " "), want)
		}
		add(t, r, web("web-1", ttl("old")))
		leftBehind("first registration", "")
		add(t, r, web("web-1", ttl("new")))
		leftBehind("another ID", "old")
		if err := r.Load(nil, nil); err != nil {
			t.Fatal(err)
		}
		leftBehind("reload", "old")
		time.Sleep(time.Millisecond)
		r.checks["old"].runner.Update(health.Passing, "")
		leftBehind("still reported to", "")
		add(t, r, web("web-1", ttl("old")))
		leftBehind("the first ID again", "new")
	})
}
