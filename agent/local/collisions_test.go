package local

import (
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// Each key lists the steps of a scenario in which all checks have the ID "h":
//
//   - "a:ttl" registers the instance a with a TTL check through the API.
//   - "A:tcp" defines the instance a with a TCP check in a file.
//   - ":tcp" registers a node-level check.
//   - "-a" removes the instance a, and "-h" removes the check.
//   - "fail" reports a failure.
//   - A step that ends with "!" is rejected.
//
// Each instance has its own port. All belong to one service, except for those whose ID is x or X.
func TestInstancesWithOneCheckID(t *testing.T) {
	for steps, want := range map[string]string{
		"a:tcp b:tcp":          "a:tcp=h~a b:tcp=h",
		"a:tcp b:tcp b:tcp":    "a:tcp=h~a b:tcp=h",
		"a:tcp b:tcp a:tcp":    "a:tcp=h b:tcp=h~b",
		"a:tcp b:tcp -a":       "b:tcp=h",
		"a:tcp b:tcp -b":       "a:tcp=h~a",
		"a:tcp b:tcp -b a:tcp": "a:tcp=h",
		"a:tcp b:tcp -h":       "a:tcp=h~a b:tcp=h",
		"a:tcp b:tcp -a -h":    "",
		":tcp a:tcp":           "a:tcp=h",
		":ttl a:tcp":           "a:tcp=h",
		"a:tcp :tcp":           ":tcp=h",
		"a:ttl :ttl":           ":ttl=h",
		":tcp a:tcp -h":        "",
		"A:tcp :tcp":           ":tcp=h A:tcp=h~A",
		"a:ttl b:tcp -a b:tcp": "b:tcp=h",
		"a:ttl b:tcp":          "a:ttl=h b:tcp=h~b",
		"a:tcp b:ttl":          "a:tcp=h~a b:ttl=h",
		"a:ttl b:ttl":          "a:displaced=h~a,critical b:ttl=h",
		"a:ttl fail b:ttl":     "a:displaced=h~a,critical b:ttl=h",
		"a:ttl b:ttl a:ttl":    "a:ttl=h b:displaced=h~b,critical",
		"a:ttl b:ttl -b a:ttl": "a:ttl=h",
		"a:ttl b:ttl -b":       "a:ttl=h",
		"a:ttl b:ttl -h -b":    "a:ttl=h",
		"a:ttl b:ttl c:ttl -c": "a:ttl=h b:displaced=h~b,critical",
		"a:ttl x:ttl!":         "a:ttl=h",
		"a:ttl fail x:ttl":     "a:displaced=h~a,critical x:ttl=h",
		"A:ttl fail b:ttl!":    "A:ttl=h",
		":ttl A:ttl":           "A:ttl=h",
		"A:ttl :ttl!":          "A:ttl=h",
		"a:ttl X:ttl!":         "a:ttl=h",
		"a:ttl fail X:ttl":     "X:ttl=h a:displaced=h~a,critical",
		"a:ttl b:tcp -h -b":    "a:ttl=h",
		"a:tcp b:ttl -b":       "a:tcp=h~a",
		"A:tcp B:tcp":          "A:tcp=h~A B:tcp=h",
		"A:ttl B:ttl!":         "A:ttl=h",
		"A:tcp b:tcp":          "A:tcp=h~A b:tcp=h",
		"A:tcp b:ttl":          "A:tcp=h~A b:ttl=h",
		"a:tcp B:ttl":          "B:ttl=h a:tcp=h~a",
		"a:tcp B:tcp":          "B:tcp=h~B a:tcp=h",
		"a:ttl B:ttl":          "B:ttl=h a:displaced=h~a,critical",
	} {
		t.Run(steps, func(t *testing.T) {
			cfg := Config{DataDir: t.TempDir(), Node: testNode, Logger: slog.New(slog.DiscardHandler)}
			r := open(t, cfg)
			var files []check.Registration
			for step := range strings.FieldsSeq(steps) {
				step, isRejected := strings.CutSuffix(step, "!")
				id, kind, _ := strings.Cut(step, ":")
				reg := web(id, ttl("h"))
				reg.Service.Port += int(crc32.ChecksumIEEE([]byte(id)) % 1000)
				if strings.EqualFold(id, "x") {
					reg.Service.Name = "other"
				}
				if kind == "tcp" {
					reg.Checks[0] = check.Definition{ID: "h", TCP: "127.0.0.1:1", Interval: time.Hour}
				}
				var err error
				switch {
				case step == "fail":
					err = r.UpdateTTL(t.Context(), authorizer, "h", health.Critical, "")
				case step == "-h":
					err = r.RemoveCheck(t.Context(), authorizer, "h")
				case kind == "":
					err = r.RemoveService(t.Context(), authorizer, id[1:])
				case id == "":
					reg.Checks[0].Name = "h"
					err = r.AddCheck(t.Context(), authorizer, reg.Checks[0])
				case id < "a":
					if err = r.Load(append(files, reg), nil); err == nil {
						files = append(files, reg)
					}
				default:
					err = r.AddService(t.Context(), authorizer, reg, false)
				}
				if (err != nil) != isRejected {
					t.Fatal(step, err)
				}
			}
			expect(t, "the checks", owners(r), want)
			restarted, err := newRegistry(cfg)
			if err != nil {
				t.Fatal(err)
			}
			for after, r := range map[string]*Registry{"a restart": restarted, "a reload": r} {
				if err := r.Load(files, nil); err != nil {
					t.Fatal(err)
				}
				expect(t, "after "+after, owners(r), want)
			}
		})
	}
}

// A start cannot reject the files, and the conflict must not block later reloads.
func TestStartFailsADisplacedTTLCheck(t *testing.T) {
	files := []check.Registration{web("a", ttl("h")), web("b", ttl("h"))}
	folder := t.TempDir()
	r := configured(t, folder, files...)
	expect(t, "after the start", owners(r), "a:displaced=h~a,critical b:ttl=h")
	if err := r.Load(files, nil); err != nil {
		t.Fatal(err)
	}
	expect(t, "after a reload", owners(r), "a:displaced=h~a,critical b:ttl=h")

	add(t, r, files[1])
	if err := r.RemoveService(t.Context(), authorizer, "b"); err != nil {
		t.Fatal(err)
	}
	expect(t, "after the other instance's removal", owners(r), "a:ttl=h")
	if _, err := os.Stat(r.store.path(checksFolder, "h")); err == nil {
		t.Error("the removed instance's check is still on disk")
	}
}

func owners(r *Registry) string {
	var all []string
	for _, c := range r.Checks() {
		text := fmt.Sprintf("%s:%s=%s", c.ServiceID, c.Type, c.ID)
		if c.Type == check.Displaced {
			text += "," + string(c.Status)
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func TestQualifiedIDTakesNoOtherCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{})
		with := func(id, check string) func() error {
			return func() error { return r.AddService(t.Context(), authorizer, web(id, ttl(check)), false) }
		}
		together(r, with("a", "h"), with("c", "h~a"), with("b", "h"))
		expect(t, "the checks", owners(r), "a:displaced=h~a~,critical b:ttl=h c:ttl=h~a")
	})
}

// When a displaced TTL check gets its ID back, it has its own TTL again. It stays critical until its
// next report, even though the other instance has reported a success under that ID.
func TestReturnedTTLCheck(t *testing.T) {
	for _, c := range []struct {
		name     string
		reported health.Status
		restart  bool
		after    time.Duration
		want     string
	}{
		{"within its TTL", health.Passing, false, time.Minute, "h=passing"},
		{"after a restart", health.Passing, true, time.Minute, "h=passing"},
		{"after its TTL", health.Passing, false, time.Hour + time.Second, "h=critical"},
		{"failed", health.Critical, false, 0, "h=critical"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{DataDir: t.TempDir()}
			r := open(t, cfg)
			add(t, r, web("a", ttl("h")))
			update(t, r, "h", c.reported, "")
			add(t, r, web("b", check.Definition{ID: "h", TTL: 10 * time.Second}))
			update(t, r, "h", health.Passing, "")
			if c.restart {
				r = open(t, cfg)
			}
			defer running(r, newFakeCatalog())()
			synctest.Wait()
			if err := r.RemoveService(t.Context(), authorizer, "b"); err != nil {
				t.Fatal(err)
			}
			expect(t, c.name+", at first", states(r), "h=critical")
			update(t, r, "h", c.reported, "")
			settle(c.after)
			expect(t, c.name, states(r), c.want)
		})
	}
}

// probeOf returns an instance with a TCP check whose ID is "h" and whose target is unique to that
// instance.
func probeOf(id string) check.Registration {
	return web(id, check.Definition{ID: "h", Name: "h", TCP: id + ".test:80", Interval: time.Minute})
}

func TestStatusStaysWithItsInstance(t *testing.T) {
	for _, inFiles := range []bool{false, true} {
		folder := t.TempDir()
		r := configured(t, folder)
		register := func(ids ...string) {
			var all []check.Registration
			for _, id := range ids {
				all = append(all, probeOf(id))
			}
			if !inFiles {
				add(t, r, all[len(all)-1])
			} else if err := r.Load(all, nil); err != nil {
				t.Fatal(err)
			}
		}
		expectStates := func(about, want string) {
			t.Helper()
			expect(t, fmt.Sprint(about, ", in files: ", inFiles), states(r), want)
			if !inFiles {
				expect(t, about+", after a restart", states(configured(t, folder)), want)
			}
		}
		register("a")
		r.runners.recordResult("h", health.Passing, "", false)
		register("a", "b")
		expectStates("b takes the ID", "h=critical h~a=passing")
		r.runners.recordResult("h", health.Warning, "", false)
		register("b", "a")
		expectStates("a takes it back", "h=passing h~b=warning")
	}
}

func TestReloadMovesACheck(t *testing.T) {
	r := configured(t, "", probeOf("a"), web("b"))
	other := check.Registration{Service: catalog.Service{Name: "db"}}
	for _, c := range []struct{ owner, target, want string }{
		{"b", "a.test:80", "b:tcp=h h=passing"},
		{"", "a.test:80", ":=h h=passing"},
		{"a", "a.test:80", "a:tcp=h h=passing"},
		{"b", "b.test:80", "b:tcp=h h=critical"},
		{"db", "b.test:80", "db:tcp=h h=critical"},
	} {
		r.runners.recordResult("h", health.Passing, "", false)
		moved := check.Definition{ID: "h", ServiceID: c.owner, TCP: c.target, Interval: time.Minute}
		if err := r.Load([]check.Registration{web("a"), web("b"), other}, []check.Definition{moved}); err != nil {
			t.Fatal(err)
		}
		expect(t, "moved to "+c.owner, owners(r)+" "+states(r), c.want)
	}
}

// When a second instance takes a check's ID, the first instance must never be without a check in
// the catalog. That also holds if the agent restarts before it has written the change.
func TestRenamedCheckReachesTheCatalogFirst(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cat, folder := newFakeCatalog(), t.TempDir()
			r := configured(t, folder)
			stop := running(r, cat)
			add(t, r, probeOf("a"))
			settle(2 * probeTime)
			cat.wrote()
			if restart {
				stop()
			}
			add(t, r, probeOf("b"))
			if restart {
				stop = running(configured(t, folder), cat)
			}
			defer stop()
			settle(time.Second)
			expect(t, "the writes", cat.wrote(), "+h~a=passing -h +b,h=critical")
		})
	}
}

func TestCheckAdoptsNoStatusOfAnotherInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := newFakeCatalog()
		stop := running(configured(t, "", probeOf("a")), cat)
		settle(2 * probeTime)
		stop()
		r := configured(t, "", probeOf("a"), probeOf("b"))
		defer running(r, cat)()
		settle(time.Second)
		expect(t, "before its first result", said(r, "h"), "critical: ")
	})
}

func probeAt(port string) check.Definition {
	return check.Definition{ID: "h", Name: "h", TCP: "127.0.0.1:" + port, Interval: time.Hour}
}

func TestNodeCheckDoesNotReplaceASharedCheck(t *testing.T) {
	r := open(t, Config{})
	add(t, r, web("a", probeAt("1")))
	add(t, r, web("b", probeAt("2")))
	if err := r.AddCheck(t.Context(), authorizer, probeAt("3")); err != nil {
		t.Fatal(err)
	}
	expect(t, "the checks", states(r), "h=critical h~a=critical h~b=critical")
}

func TestConfigurationReplacesARenamedCheckOfAClient(t *testing.T) {
	r := open(t, Config{DataDir: t.TempDir()})
	load := func(port string) {
		if err := r.Load([]check.Registration{web("a", probeAt(port))}, nil); err != nil {
			t.Fatal(err)
		}
	}
	load("1")
	add(t, r, web("a", probeAt("1")))
	add(t, r, web("b", probeAt("2")))
	load("9")
	expect(t, "the target", r.checks["h~a"].def.TCP, "127.0.0.1:9")
}

func TestCheckThatIsDisplacedAfterARebootStaysCritical(t *testing.T) {
	folder := t.TempDir()
	start := func(boot string) *Registry {
		r, err := newRegistry(Config{Node: testNode, DataDir: folder, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		r.boot = boot
		if err := r.Load(nil, nil); err != nil {
			t.Fatal(err)
		}
		return r
	}
	r := start("1")
	add(t, r, web("a", ttl("h")))
	if err := r.UpdateTTL(t.Context(), authorizer, "h", health.Passing, ""); err != nil {
		t.Fatal(err)
	}
	r = start("2")
	add(t, r, web("b", ttl("h")))
	expect(t, "the checks", states(r), "h=critical h~a=critical")
}
