package local

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/agent/local/localtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// member is a test agent with three instances: "up" is healthy, "strict" has a warning weight of 0,
// and "down" has failed.
type member struct {
	*Registry
	localtest.Agent
	t             *testing.T
	catalog       *fakeCatalog
	isolated      atomic.Bool
	announcements chan string
}

func newMember(t *testing.T, members int) *member {
	m := &member{t: t, catalog: newFakeCatalog(), announcements: make(chan string, 100)}
	m.Members = members
	m.Registry = open(t, Config{Pool: m, Cluster: m})
	t.Cleanup(running(m.Registry, m.catalog))
	m.define("up", func(*catalog.Service) {})
	m.define("down", func(*catalog.Service) {})
	m.define("strict", func(s *catalog.Service) { s.Weights.Passing = 1 })
	m.report("up", health.Passing)
	m.report("strict", health.Passing)
	expect(t, "at the start", m.announced(time.Second), "synced")
	return m
}

func (m *member) AnnounceSync()                 { m.announcements <- "synced" }
func (m *member) AnnounceUnsynced()             { m.announcements <- "unsynced" }
func (m *member) Isolated(context.Context) bool { return m.isolated.Load() }

func (m *member) define(id string, edit func(*catalog.Service)) {
	reg := web(id, ttl(id))
	reg.Service.Tags = []string{"primary"}
	edit(&reg.Service)
	add(m.t, m.Registry, reg)
}

func (m *member) must(err error) {
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) report(id string, status health.Status) {
	m.must(m.UpdateTTL(m.t.Context(), authorizer, id, status, time.Now().String()))
}

func (m *member) remove(id string) { m.must(m.RemoveService(m.t.Context(), authorizer, id)) }
func (m *member) maintainNode()    { m.must(m.SetNodeMaintenance(m.t.Context(), authorizer, true, "")) }

func (m *member) cut() {
	m.isolated.Store(true)
	m.catalog.setDown(&mvcc.Error{Code: mvcc.Unreachable})
}

func (m *member) reconnect() {
	m.isolated.Store(false)
	m.catalog.setDown(nil)
}

// announced lets the given time pass, and returns the Synced and Unsynced calls since its last
// call.
func (m *member) announced(within time.Duration) string {
	settle(within)
	var all []string
	for len(m.announcements) > 0 {
		all = append(all, <-m.announcements)
	}
	return strings.Join(all, " ")
}

func TestOnlyAnExclusionDelaysAReturn(t *testing.T) {
	move := func(s *catalog.Service) { s.Port++ }
	for want, changes := range map[string]map[string]func(*member){
		"unsynced, synced": {
			"a failure":               func(m *member) { m.report("up", health.Critical) },
			"a warning with weight 0": func(m *member) { m.report("strict", health.Warning) },
			"a removal":               func(m *member) { m.remove("up") },
			"node maintenance":        (*member).maintainNode,
			"a new port":              func(m *member) { m.define("up", move) },
			"a dropped tag":           func(m *member) { m.define("up", func(s *catalog.Service) { s.Tags = nil }) },
			"a replacement":           func(m *member) { m.remove("up"); m.define("up", move) },
			"a repeated registration": func(m *member) { m.report("up", health.Critical); m.define("up", func(*catalog.Service) {}) },
			"a flapping check": func(m *member) {
				for i := range 20 {
					m.report("up", []health.Status{health.Critical, health.Passing}[i%2])
					settle(10 * time.Second)
				}
			},
		},
		", ": {
			"a recovery":               func(m *member) { m.report("down", health.Passing) },
			"a warning":                func(m *member) { m.report("up", health.Warning) },
			"a passing check's output": func(m *member) { m.report("strict", health.Passing); m.report("up", health.Warning) },
			"a node's warning": func(m *member) {
				m.must(m.AddCheck(m.t.Context(), authorizer, check.Definition{Name: "disk", TTL: time.Hour, Status: health.Warning}))
			},
			"a failure's new output":      func(m *member) { m.report("down", health.Critical); m.report("up", health.Warning) },
			"a failed instance's removal": func(m *member) { m.remove("down") },
			"a failed instance's port":    func(m *member) { m.define("down", move) },
			"a second failure":            func(m *member) { add(m.t, m.Registry, web("down", ttl("second"))) },
			"a new instance":              func(m *member) { m.define("new", move); m.remove("new") },
			"a new tag":                   func(m *member) { m.define("up", func(s *catalog.Service) { s.Tags = []string{"a", "primary"} }) },
		},
	} {
		for name, change := range changes {
			for _, idle := range []time.Duration{0, 3 * FullSyncInterval} {
				synctest.Test(t, func(t *testing.T) {
					m := newMember(t, 3)
					settle(idle)
					m.cut()
					change(m)
					during := m.announced(writeGrace)
					m.reconnect()
					expect(t, name, during+", "+m.announced(1100*time.Millisecond), want)
				})
			}
		}
	}
}

func TestNewWarningWeightDelaysAReturn(t *testing.T) {
	for _, tc := range []struct {
		id     string
		status health.Status
		weight int
		want   string
	}{
		{"up", health.Warning, 0, "unsynced, synced"},
		{"up", health.Warning, 2, ", "},
		{"up", health.Passing, 0, ", "},
		{"up", health.Critical, 0, ", "},
		{"strict", health.Warning, 0, ", "},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMember(t, 3)
			m.report(tc.id, tc.status)
			settle(time.Second)
			m.cut()
			m.define(tc.id, func(s *catalog.Service) { s.Weights = catalog.Weights{Passing: 5, Warning: tc.weight} })
			during := m.announced(writeGrace)
			m.reconnect()
			expect(t, fmt.Sprint(tc), during+", "+m.announced(1100*time.Millisecond), tc.want)
		})
	}
}

func TestNodeWithoutAvailableInstancesIsNotDelayed(t *testing.T) {
	removeAll := func(m *member) { m.remove("up"); m.remove("strict") }
	for _, order := range [][2]func(*member){{removeAll, (*member).maintainNode}, {(*member).maintainNode, removeAll}} {
		synctest.Test(t, func(t *testing.T) {
			m := newMember(t, 3)
			order[0](m)
			m.cut()
			order[1](m)
			expect(t, "the announcements", m.announced(time.Minute), "")
		})
	}
}

func TestSlowServersCauseNoAnnouncement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, 1000)
		m.catalog.setDown(&mvcc.Error{Code: mvcc.Timeout})
		m.report("up", health.Critical)
		expect(t, "while writes time out", m.announced(time.Minute), "")
		m.cut()
		expect(t, "after a cut", m.announced(isolationInterval), "unsynced")
		m.reconnect()
		m.ServersUp()
		expect(t, "after its end", m.announced(1000*MoveStagger), "synced")
	})
}

// A check can report a new result while its previous result is being written. The agent may
// announce that it is synced after that write, unless the new result is a failure that the catalog
// lacks.
func TestResultDuringTheWriteOfAFailure(t *testing.T) {
	for _, tc := range []struct {
		name            string
		written, latest health.Status
		want            string
	}{
		{"a new output of the failure", health.Critical, health.Critical, "synced"},
		{"a failure after a warning", health.Warning, health.Critical, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newMember(t, 3)
			m.cut()
			m.report("up", health.Critical)
			expect(t, "during the cut", m.announced(time.Second), "unsynced")
			m.report("up", tc.written)
			writes := 0
			m.catalog.setFault(func(*health.Register) error {
				writes++
				if writes > 1 {
					return &mvcc.Error{Code: mvcc.Unreachable}
				}
				m.Registry.runners.publish("up", tc.latest, "a newer output", false)
				return nil
			})
			m.reconnect()
			expect(t, tc.name, m.announced(2*time.Second), tc.want)
		})
	}
}

func TestRejectedWritesDelayAReturnOnlyForAMinute(t *testing.T) {
	for _, rejection := range []error{&mvcc.Error{Code: mvcc.RetryLater}, errors.New("unexpected")} {
		synctest.Test(t, func(t *testing.T) {
			m := newMember(t, 3)
			m.cut()
			m.report("up", health.Critical)
			expect(t, "during the cut", m.announced(5*time.Minute), "unsynced")
			m.catalog.setFault(func(*health.Register) error { return rejection })
			m.reconnect()
			expect(t, "before the limit", m.announced(FullSyncInterval-2*time.Second), "")
			expect(t, "after it", m.announced(4*time.Second), "synced")
		})
	}
}

func TestFirstSyncUsesItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var synced atomic.Bool
		r, cat, limit := open(t, Config{Cluster: onSync{do: func() { synced.Store(true) }}}), newFakeCatalog(), rate.NewLimiter(10, 10)
		cat.setFault(func(*health.Register) error {
			return map[bool]error{false: &mvcc.Error{Code: mvcc.RetryLater}}[limit.Allow()]
		})
		var files []check.Registration
		for i := range 90 {
			files = append(files, web(fmt.Sprint(i)))
		}
		if err := r.Load(files, nil); err != nil {
			t.Fatal(err)
		}
		defer running(r, cat)()
		settle(10 * time.Second)
		if written, _ := cat.rows(); written != 90 || !synced.Load() {
			t.Errorf("%d of 90 instances are written, and synced is %t", written, synced.Load())
		}
	})
}
