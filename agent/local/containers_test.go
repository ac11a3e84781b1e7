package local

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// setContainer registers the instance "docker-web", with the probe rarely(n) unless n is zero.
func setContainer(r *Registry, status health.Status, n int) error {
	c := Container{Service: catalog.Service{ID: "docker-web", Name: "web"}, StateID: "state", Status: status}
	if n != 0 {
		c.Probe = new(rarely(n))
	}
	return r.SetContainer(c)
}

func TestContainerChangesReachTheCatalogInASafeOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		r := h.start(t, "1")
		h.catalog.wrote()
		for _, step := range []struct {
			name   string
			change func() error
			want   string
		}{
			{"a start", func() error { return setContainer(r, health.Passing, 1) }, "+docker-web,c1=critical,state=passing +c1=passing"},
			{"a repetition", func() error { return setContainer(r, health.Passing, 1) }, ""},
			{"a reload", func() error { return r.Load(nil, nil) }, ""},
			{"a crash", func() error { return setContainer(r, health.Critical, 0) }, "+docker-web,state=critical -c1"},
			{"a restart", func() error { return setContainer(r, health.Passing, 2) }, "+docker-web,c2=critical,state=passing +c2=passing"},
			{"a stop", func() error { return r.RemoveContainer("docker-web") }, "-docker-web"},
			{"another reload", func() error { return r.Load(nil, nil) }, ""},
		} {
			if err := step.change(); err != nil {
				t.Fatal(err)
			}
			settle(time.Second)
			expect(t, step.name, h.catalog.wrote(), step.want)
		}
		expect(t, "the files", listFiles(t, h.folder), "")
	})
}

// The container crashes during a push. That push must not remove the container's failed port check
// while the catalog still lists its state check as passing.
func TestCheckOutlastsTheWriteOfItsReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, web("other", ttl("ttl")))
		h.hanging.Store(true)
		r := h.start(t, "1")
		if err := setContainer(r, health.Passing, 1); err != nil {
			t.Fatal(err)
		}
		settle(time.Second)
		h.catalog.wrote()
		h.catalog.setFault(func(*health.Register) error { return setContainer(r, health.Critical, 0) })
		update(t, r, "ttl", health.Passing, "")
		expect(t, "the writes", h.catalog.wrote(), "+ttl=passing +docker-web,state=critical -c1")
	})
}

func TestContainerSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		if err := setContainer(h.start(t, ""), health.Passing, 1); err != nil {
			t.Fatal(err)
		}
		settle(time.Second)
		h.catalog.wrote()
		h.hanging.Store(true)
		for range 2 {
			h.stop()
			r, err := newRegistry(Config{Node: testNode, DataDir: h.folder, Network: dialFunc(h.dial), Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			expect(t, "the saved statuses", string(r.ContainerStatus("state")+","+r.ContainerStatus("unknown")), "passing,")
			if err = setContainer(r, health.Passing, 1); err == nil {
				err = r.Load(nil, nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			h.stop = running(r, h.catalog)
			settle(time.Second)
			expect(t, "the checks and writes", states(r)+h.catalog.wrote(), "c1=passing state=passing")
		}
		expect(t, "without the container", ids(h.start(t, "")), "")
	})
}

func TestOnlyFilesOverrideAContainer(t *testing.T) {
	r, ctx := open(t, Config{}), t.Context()
	if err := setContainer(r, health.Critical, 1); err != nil {
		t.Fatal(err)
	}
	extra := check.Definition{ID: "extra", Name: "extra", ServiceID: "docker-web", TTL: time.Hour}
	for name, err := range map[string]error{
		"register":       r.AddService(ctx, authorizer, web("docker-web"), false),
		"deregister":     r.RemoveService(ctx, authorizer, "docker-web"),
		"add a check":    r.AddCheck(ctx, authorizer, extra),
		"remove a check": r.RemoveCheck(ctx, authorizer, "state"),
		"take its ID":    r.AddService(ctx, authorizer, web("other", ttl("state")), false),
		"maintenance":    r.SetServiceMaintenance(ctx, authorizer, "docker-web", true, ""),
	} {
		if err == nil || !strings.Contains(err.Error(), "muster drain") {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if r.UpdateTTL(ctx, authorizer, "state", health.Passing, "") == nil || r.Load(nil, []check.Definition{extra}) == nil {
		t.Error("a report or a file's check was accepted")
	}
	expect(t, "the checks", states(r), "c1=critical state=critical")

	if err := r.Load([]check.Registration{web("docker-web")}, nil); err != nil {
		t.Fatal(err)
	}
	if setContainer(r, health.Critical, 1) == nil || r.RemoveContainer("docker-web") != nil {
		t.Error("the container must be rejected, and its removal ignored")
	}
	expect(t, "with a file", ids(r)+states(r), "docker-web")
}

// filesOnly is a fake catalog that accepts removals only with the token for configuration files. It
// also implements [Tokens] for an agent that has only that token.
type filesOnly struct {
	*fakeCatalog
	noTokens
}

func (filesOnly) Files() string { return "files" }

func (f filesOnly) Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error {
	if o.Token != f.Files() {
		return &mvcc.Error{Code: mvcc.Denied}
	}
	return f.fakeCatalog.Deregister(ctx, o, d)
}

func TestContainerIsRemovedWithTheTokenThatRegisteredIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := filesOnly{fakeCatalog: newFakeCatalog()}
		r := open(t, Config{Tokens: cat, Network: dialFunc(new(targets).dial)})
		defer running(r, cat)()
		step := func(err error, want string) {
			t.Helper()
			synctest.Wait()
			services, checks := cat.rows()
			expect(t, "the error, instances and checks", fmt.Sprint(err, services, checks), want)
		}
		step(setContainer(r, health.Passing, 1), "<nil> 1 2")
		step(setContainer(r, health.Critical, 0), "<nil> 1 1")
		step(r.RemoveContainer("docker-web"), "<nil> 0 0")
	})
}

func TestContainerStateCheck(t *testing.T) {
	for discard, want := range map[bool]string{false: "critical: paused", true: "critical: "} {
		r := open(t, Config{DiscardCheckOutput: discard})
		err := r.SetContainer(Container{Service: catalog.Service{ID: "docker-web", Name: "web"}, StateID: "state", Status: health.Critical, Output: "paused"})
		if err != nil {
			t.Fatal(err)
		}
		expect(t, "the check", said(r, "state"), want)
		expect(t, "its status", string(r.ContainerStatus("state")), "critical")
		add(t, r, web("other", ttl("docker-web"))) // checks have their own IDs
	}
}
