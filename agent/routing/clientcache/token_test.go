package clientcache

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func isGrants(q any) bool {
	_, ok := q.(*acl.GrantsQuery)
	return ok
}

func TestPermissions(t *testing.T) {
	// notThePermissions returns a scenario in which the servers deny the query q, which reads
	// permissions other than the token's own in this datacenter. The token's cached results must
	// remain.
	notThePermissions := func(o mvcc.ReadOptions, q *acl.GrantsQuery) func(*cacheFixture) {
		return func(f *cacheFixture) {
			f.want("a b")
			f.respond = func(got mvcc.ReadOptions, query any, r *outcome) {
				if g, ok := query.(*acl.GrantsQuery); ok && *g == *q && got.Datacenter == o.Datacenter {
					r.value, r.err = nil, errNoToken
				}
			}
			f.wantResult("denied error")(f.read(o, q))
			f.wantEntries(2)
		}
	}
	// needsAServer checks that a result is not served after any change of permissions.
	needsAServer := func(o mvcc.ReadOptions, q any) func(*cacheFixture) {
		return func(f *cacheFixture) {
			f.wantResult("a b")(f.read(o, q))
			f.set(func() {
				f.respond = func(_ mvcc.ReadOptions, q any, r *outcome) {
					if !isGrants(q) {
						r.value, r.err = nil, errDown
					}
				}
			})
			f.wantResult("a b (cached)")(f.read(o, q))
			f.set(func() { f.granted.Accessor = "y" })
			f.wantResult("error")(f.read(o, q))
		}
	}
	scenarios(t, map[string]func(*cacheFixture){
		"those of another token":       notThePermissions(staleRead, &acl.GrantsQuery{Accessor: "other"}),
		"those in another datacenter":  notThePermissions(remoteRead, new(acl.GrantsQuery)),
		"a remote result may be wider": needsAServer(remoteRead, web),
		"so may a volatile one":        needsAServer(staleRead, volatile),
		"without ACLs there are none": func(f *cacheFixture) {
			f.config.ACLs = false
			f.restart()
			f.want("a b")
			f.wantEntries(1)
			f.fail(errDown)
			f.want("a b (cached)")
		},
		"the caller applies the down policy to them": func(f *cacheFixture) {
			f.config.TokenTTL = time.Second
			f.wantPermissions(0)
			f.fail(errDown)
			f.restart()
			time.Sleep(time.Minute)
			f.wantPermissions(0)
		},
		"new servers may have lost some": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", nil)
			f.set(func() { f.meta.Generation.Cluster, f.granted.Open = 7, false })
			f.want("a b (2 held)")
		},
		"those that a recovery kept apply before its hold": func(f *cacheFixture) {
			f.want("a b")
			f.rewrite(func(_ *savedCache, _, grants *savedEntry) { grants.Index = 50 })
			f.continueFrom(60, func() { f.meta.Generation.Recovery, f.instances, f.granted.Open = f.meta.Index, "", false })
			f.grantsDelay = fallbackDelay / 2
			f.want("")
		},
	})
}

func TestRevocations(t *testing.T) {
	// denyOnce has a server without a leader deny the token.
	denyOnce := func(f *cacheFixture, cluster uint64) {
		before := f.meta.Generation
		f.set(func() { f.err, f.meta.KnownLeader, f.meta.Generation.Cluster = errNoToken, false, cluster })
		f.set(func() { f.err, f.meta.Generation = errDown, before })
	}
	scenarios(t, map[string]func(*cacheFixture){
		"by a server without a leader": func(f *cacheFixture) {
			f.want("a b")
			denyOnce(f, 1)
			f.wantDNS("web", "error")
		},
		"not by one of another generation": func(f *cacheFixture) {
			f.want("a b")
			denyOnce(f, 2)
			f.wantDNS("web", "a b (cached)")
		},
		"unless holds are disabled": func(f *cacheFixture) {
			f.cache.SetMaxAge(0)
			f.wantDNS("web", "a b")
			denyOnce(f, 2)
			f.wantDNS("web", "error")
		},
		"with a complete recovery": func(f *cacheFixture) {
			f.want("a b")
			f.continueFrom(f.meta.Index, func() { f.meta.Generation.Recovery, f.err = f.meta.Index, errNoToken })
			f.want("denied error")
		},
		"noticed by any denied read after a restart": func(f *cacheFixture) {
			f.want("a b")
			f.whileDown(func() { f.fail(errNoToken) })
			f.wantResult("denied error")(f.readThrough(f, defaultRead, &catalog.NodeServices{Node: "a"}))
			f.fail(errDown)
			f.want("error")
		},
		"undone by the leader": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errNoToken)
			s := f.server("a")
			s.meta.LastContact = time.Second
			f.wantResult("a")(f.readThrough(s, defaultRead, web))
		},
		"without effect in another datacenter": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errNoToken)
			s := f.server("far")
			s.meta.KnownLeader = false
			f.wantResult("far")(f.readThrough(s, remoteRead, web))
		},
	})
}

func TestLostTokens(t *testing.T) {
	scenarios(t, map[string]func(*cacheFixture){
		"lose their permissions after the hour": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", errNoToken)
			f.wantPermissions(0)
			time.Sleep(holdLimit + time.Second)
			f.wantPermissions(mvcc.Denied)
		},
		"follow the down policy, also in DNS": func(f *cacheFixture) {
			f.config.TokenTTL = time.Minute
			f.restart()
			f.want("a b")
			f.wipe("", errNoToken)
			time.Sleep(2 * time.Minute)
			f.wantDNS("web", "incomplete error")
		},
		"keep no remote result that is denied": func(f *cacheFixture) {
			f.want("a b")
			f.wantResult("a b")(f.read(remoteRead, web))
			f.wipe("", errNoToken)
			f.wantResult("denied error")(f.read(remoteRead, web))
		},
		"are not repaired by another datacenter": func(f *cacheFixture) {
			f.want("a b")
			f.continueFrom(99, func() { f.err = errNoToken })
			f.set(func() {
				f.respond = func(o mvcc.ReadOptions, _ any, r *outcome) {
					if o.Datacenter != "" {
						r.value, r.err = entriesOn("far"), nil
						time.Sleep(o.Wait / 10)
					}
				}
			})
			f.wantResult("far")(f.read(remoteRead, web))
			f.wantPermissions(mvcc.Denied)
			f.want("a b (2 held)")
			time.Sleep(time.Second)
			f.want("a b (2 held)")
		},
		"survive a denial from before their repair": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", errNoToken)
			f.set(func() {
				f.respond = func(_ mvcc.ReadOptions, q any, r *outcome) {
					if isGrants(q) && r.err != nil {
						time.Sleep(5 * time.Second)
					}
				}
			})
			time.Sleep(time.Second)
			f.fail(nil)
			f.wantThrough(defaultRead, "incomplete error")
			f.set(func() { f.respond = nil })
			time.Sleep(10 * time.Second)
			f.want("a b (2 held)")
		},
		"do not regain a stopped instance without a confirmation": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", errNoToken)
			f.set(func() { f.confirmations["a"] = health.ConfirmedDown })
			time.Sleep(2 * confirmationWait)
			f.set(func() { clear(f.confirmations) })
			time.Sleep(2 * confirmationWait)
			f.want("b (1 held)")
			f.check(len(f.cache.Status().Held) == 1, "the status lists it")
			f.set(func() { f.err, f.instances = nil, "b" })
			time.Sleep(2 * followRetry)
			f.wantThrough(defaultRead, "b")
		},
		"ignore the confirmations of another generation": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", errNoToken)
			f.set(func() {
				f.confirmations["a"], f.respond = health.ConfirmedDown, func(o mvcc.ReadOptions, _ any, r *outcome) {
					if o.Token == ownToken {
						r.meta.Generation.Cluster, r.meta.KnownLeader = 9, false
					}
				}
			})
			time.Sleep(2 * confirmationWait)
			f.want("a b (2 held)")
		},
		"are held by an agent without tokens": func(f *cacheFixture) {
			f.config.Tokens = nil
			f.restart()
			f.want("a b")
			f.wipe("", errNoToken)
			time.Sleep(2 * confirmationWait)
			f.want("a b (2 held)")
		},
		"keep an alias check's status": func(f *cacheFixture) {
			want := func(token, want string) {
				f.t.Helper()
				o := mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}
				f.wantResult(want)(f.cache.ReadAliasTarget(f.t.Context(), f, o, &catalog.NodeServices{Node: "a"}, health.HeldTarget{Node: "a"}))
			}
			f.want("a b")
			f.wipe("", errNoToken)
			want(secret, "incomplete error")
			want("unused", "incomplete error")
			f.fail(nil)
			time.Sleep(2 * followRetry)
			f.quietly(func() { f.err = &mvcc.Error{Code: mvcc.Denied} })
			want(secret, "denied error")
		},
	})
}
