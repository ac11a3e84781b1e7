package secondary

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

const notFound = "ACL not found"

// inBothModes runs a test with and without token replication.
func inBothModes(t *testing.T, test func(p *pair, primary *server, tokens bool)) {
	for _, tokens := range []bool{true, false} {
		t.Run(fmt.Sprint("tokens=", tokens), func(t *testing.T) {
			withPair(t, func(p *pair, primary *server) { test(p, primary, tokens) })
		})
	}
}

func TestGlobalTokens(t *testing.T) {
	inBothModes(t, func(p *pair, primary *server, tokens bool) {
		p.start(tokens, "extend-cache")
		p.status(true, 1, "")
		p.use("app", "")
		p.use("", "anonymous token lacks")
		p.use("new", notFound)
		primary.grant(2, "new", `key "k" { policy = "read" }`, "dc1")
		p.use("new", "lacks permission")
		primary.log(&acl.SetPolicy{Policy: acl.Policy{ID: id(2), Name: "2", Rules: `key "k" { policy = "read" }`}})
		settle()
		p.use("new", "")
		p.write("new", &acl.DeleteToken{Accessor: id(1)}, "acl:write")
		p.write("root", &acl.DeleteToken{Accessor: id(2)}, "")
		p.use("new", notFound)

		primary.log(createManager(3, "of-dc1", true))
		p.use("of-dc1", notFound)
		p.write("of-dc1", &acl.DeleteToken{Accessor: id(1)}, notFound)
		p.write("", &acl.Bootstrap{}, textNoBootstrap)
		if a, err := p.local.rights.Authorizer(p.local.machine.View(), "root"); err != nil || !a.Management() {
			p.t.Errorf("the management token is not recognized: %v", err)
		}
		_, _, err := p.local.router.Read(p.t.Context(), mvcc.ReadOptions{}, &acl.ResolveQuery{})
		p.expect(err, "is not the primary")
		if promoted := p.local.log(&acl.Bootstrap{Token: createManager(4, "x", false).Token}); !promoted.Refused() {
			p.t.Error("the bootstrap is open after replication")
		}
	})
}

func TestRevocationWakesBlockingQueries(t *testing.T) {
	inBothModes(t, func(p *pair, primary *server, tokens bool) {
		p.start(tokens, "extend-cache")
		changed, end := p.local.rights.Follow(p.local.machine.View(), "app", nil)
		defer end()
		select {
		case <-changed:
			p.t.Error("woken without a change")
		case <-time.After(time.Minute + 5*time.Second):
		}
		primary.log(&acl.DeleteToken{Accessor: id(1)})
		select {
		case <-changed:
		case <-time.After(map[bool]time.Duration{true: time.Second, false: 31 * time.Second}[tokens]):
			p.t.Error("not woken")
		}
		p.use("app", notFound)
	})
}

func TestLocalObjects(t *testing.T) {
	withPair(t, func(p *pair, primary *server) {
		stop := p.start(true, "extend-cache")
		primary.grant(2, "other", "")
		create := createManager(3, "local", true)
		create.Token.Grants.Policies = append(create.Token.Grants.Policies, acl.Link{Name: "2"})
		p.write("root", create, "")
		p.use("local", "")
		p.write("local", createManager(4, "global", false), "anonymous token lacks")
		p.write("root", &acl.SetAuthMethod{Method: acl.AuthMethod{Locality: "global"}}, textGlobalMethod)

		// Deleting an auth method in the secondary also deletes the replicated tokens of the
		// primary's auth method with the same name.
		method, login := &acl.SetAuthMethod{Create: true, Method: acl.AuthMethod{Name: "m"}}, createManager(5, "login", false)
		login.Token.AuthMethod = "m"
		primary.log(method)
		primary.log(login)
		p.write("login", method, "")
		settle()
		p.write("root", &acl.DeleteAuthMethod{Name: "m"}, "")
		settle()
		p.replacePrimary(nil)
		p.use("login", "")

		stop()
		p.replacePrimary(primary)
		p.start(false, "extend-cache")
		if left := p.local.machine.View().ACL.Accessors(isGlobal); len(left) > 0 {
			p.t.Errorf("tokens remain without token replication: %v", left)
		}
		p.use("local", "")
		p.write("root", createManager(6, "second", true), textNoLocalTokens)
		p.write("root", method, textNoAuthMethods)
		p.write("", &acl.Login{}, textNoAuthMethods)
		p.write("root", &acl.DeleteToken{Accessor: id(3)}, "")
		p.use("local", notFound)
	})
}

func TestExpiry(t *testing.T) {
	inBothModes(t, func(p *pair, primary *server, tokens bool) {
		p.start(tokens, "extend-cache")
		global, local := createManager(2, "global", false), createManager(3, "local", true)
		global.Token.ExpiresAt = time.Now().Add(10 * time.Second).UnixNano()
		local.Token.ExpiresAt = global.Token.ExpiresAt
		primary.log(global)
		p.local.log(local)
		p.use("global", "")
		p.replacePrimary(nil)
		time.Sleep(expiryInterval)
		p.use("global", notFound)
		table := p.local.machine.View().ACL
		if table.IsLocal("local") || slices.Contains(table.Accessors(isGlobal), id(2)) != tokens {
			p.t.Error("exactly the local token must be deleted")
		}
	})
}

func TestUnknownSecretsShareOneRequest(t *testing.T) {
	withPair(t, func(p *pair, _ *server) {
		p.start(true, "allow")
		before := p.exports.Load()
		var guesses sync.WaitGroup
		for i := range 100 {
			guesses.Go(func() { p.use(id(i), notFound) })
		}
		guesses.Wait()
		if n := p.exports.Load() - before; n > 2 {
			p.t.Errorf("%d exports, want one for the first guess and one for all others", n)
		}
		p.silent.Store(true)
		began := time.Now()
		p.use("app", "")
		p.use("guess", notFound)
		p.use("guess", notFound)
		if took := time.Since(began); took > time.Second {
			p.t.Errorf("a silent primary delayed requests by %v", took)
		}
	})
}

func TestDownPolicy(t *testing.T) {
	for _, c := range []struct{ policy, cached, unknown string }{
		{"extend-cache", "", downAccessor}, {"async-cache", "", downAccessor}, {"deny", downAccessor, downAccessor}, {"allow", "", ""},
	} {
		for _, silent := range []bool{false, true} {
			t.Run(fmt.Sprint(c.policy, ",silent=", silent), func(t *testing.T) {
				withPair(t, func(p *pair, primary *server) {
					p.local.rights.Open = true
					p.primary.Store(nil)
					p.start(false, c.policy)
					p.use("guess", downAccessor)
					p.replacePrimary(primary)
					p.use("app", "")
					p.silent.Store(silent)
					p.replacePrimary(nil)
					p.use("app", "")
					time.Sleep(30 * time.Second)
					p.use("app", c.cached)
					p.use("guess", c.unknown)
					p.write("guess", &acl.ResetReplication{}, downAccessor)
					p.silent.Store(false)
					p.replacePrimary(primary)
					p.use("guess", notFound)
				})
			})
		}
	}
}

func TestReplicationToken(t *testing.T) {
	withPair(t, func(p *pair, primary *server) {
		primary.grant(2, "reader", `acl = "read"`)
		primary.grant(3, "writer", `acl = "write"`)
		p.token.Store("")
		p.start(true, "extend-cache")
		for _, c := range []struct {
			token, message   string
			healthy          float64
			policies, tokens int
		}{
			{"", "no replication token", 0, 0, 0},
			{"app", "rejected the replication token", 0, 0, 0},
			{"reader", errRedacted.Error(), 0, 3, 0},
			{"writer", errRedacted.Error(), 1, 3, 4},
		} {
			p.token.Store(c.token)
			settle()
			p.status(true, c.healthy, c.message)
			p.use("app", "")
			if table := p.local.machine.View().ACL; table.CustomPolicies() != c.policies || len(table.Accessors(isGlobal)) != c.tokens {
				p.t.Errorf("%q replicated %d policies and the tokens %v", c.token, table.CustomPolicies(), table.Accessors(isGlobal))
			}
		}
	})
}

func TestEmptyPrimary(t *testing.T) {
	inBothModes(t, func(p *pair, _ *server, tokens bool) {
		policies := func(want int) {
			p.t.Helper()
			if n := p.local.machine.View().ACL.CustomPolicies(); n != want {
				p.t.Errorf("%d policies, want %d", n, want)
			}
		}
		p.start(tokens, "extend-cache")
		for _, secret := range []acl.Secret{"another", "root"} {
			p.replacePrimary(newServer("dc1", 3).install(101, secret))
			p.status(false, 0, "new cluster ID")
			p.write("root", &acl.DeleteToken{Accessor: id(1)}, "replication is suspended")
			p.write("root", createManager(2, "global", false), "replication is suspended")
			policies(1)
			if tokens {
				p.use("app", "")
			}
		}
		p.primary.Load().grant(1, "app", "") // as a restore would
		settle()
		p.status(true, 1, "")

		p.replacePrimary(newServer("dc1", 4).install(102, "root"))
		p.write("", &acl.ResetReplication{}, "acl:write")
		policies(1)
		p.write("root", &acl.ResetReplication{}, "")
		p.status(true, 1, "")
		policies(0)
		p.write("root", createManager(2, "global", false), "")
		p.use("app", notFound)
	})
}

func TestIndependentDatacenter(t *testing.T) {
	inBothModes(t, func(p *pair, primary *server, tokens bool) {
		p.local.install(200, "own").grant(1, "app", "") // one object in common does not suffice
		p.start(tokens, "allow")
		for i, s := range []*server{nil, primary} {
			p.replacePrimary(s)
			p.status(false, 0, "its own tokens")
			p.use("root", notFound)
			p.write("own", createManager(201+i, acl.Secret(id(i)), i == 0), "")
			p.use(id(i), "")
		}
		p.write("own", &acl.ResetReplication{}, "")
		p.use("own", notFound)
		p.use("root", "")
		p.use(id(0), "")
	})
}

func TestZnodesNowNeverWaits(t *testing.T) {
	inBothModes(t, func(p *pair, primary *server, tokens bool) {
		resolve := func(want string) {
			p.t.Helper()
			began := time.Now()
			_, err := p.local.rights.ZnodesNow(p.local.machine.View(), "app")
			if p.expect(err, want); time.Since(began) > 0 {
				p.t.Error("the call blocked")
			}
		}
		p.start(tokens, "extend-cache")
		p.use("app", "")
		for range 6 {
			time.Sleep(13 * time.Second)
			resolve("")
		}
		primary.log(&acl.DeleteToken{Accessor: id(1)})
		time.Sleep(time.Minute)
		resolve(map[bool]string{true: notFound, false: "not cached"}[tokens])
	})
}

func TestFailureIsReportedWhileItLasts(t *testing.T) {
	withPair(t, func(p *pair, _ *server) {
		valid := p.token.Load()
		endTerm := p.start(true, "extend-cache")
		for i, token := range []any{valid, "", valid, ""} {
			p.token.Store(token)
			if settle(); p.faults.Count() != i%2 {
				p.t.Errorf("step %d: %d faults are reported, want %d", i, p.faults.Count(), i%2)
			}
		}
		if endTerm(); p.faults.Count() != 0 {
			p.t.Error("the fault is still reported after the leadership term")
		}
	})
}

func TestHistoryBeginsWithAccess(t *testing.T) {
	inBothModes(t, func(p *pair, primary *server, tokens bool) {
		p.start(tokens, "extend-cache")
		set := func(value string) {
			p.local.log(&kv.Set{Key: "k", Value: []byte(value)})
			settle()
		}
		expectHistory := func(want string) {
			v, q := p.local.machine.View(), &kv.History{Key: "k"}
			filter, err := p.local.rights.Read(v, "new", q)
			if err != nil {
				p.t.Fatal(err)
			}
			value, _, _ := v.QueryFiltered(q, filter)
			var got []byte
			for _, s := range value.(*kv.Told).Steps {
				got = append(got, s.Value...)
			}
			if string(got) != want {
				p.t.Errorf("the history has the values %s, want %s", got, want)
			}
		}
		set("1")
		set("2")
		primary.grant(2, "new", `key "k" { policy = "read" }`)
		settle()
		set("3")
		set("4")
		expectHistory("432")

		// The secondary remembers when the access began, even after the primary has forgotten it.
		primary.log(&kv.Set{Key: "other"})
		primary.machine.History().Limit(1)
		time.Sleep(time.Minute)
		expectHistory("432")
	})
}
