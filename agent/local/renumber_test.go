package local

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// listOf returns an instance with a check for each word: "ttl", or the host of a TCP check.
func listOf(words string) check.Registration {
	reg := web("w")
	for word := range strings.FieldsSeq(words) {
		d := check.Definition{TCP: word + ":80", Interval: time.Hour}
		if word == "ttl" {
			d = check.Definition{TTL: time.Hour}
		}
		reg.Checks = append(reg.Checks, d)
	}
	return reg
}

// dial is like [targets.dial], but the host "dead" never responds.
func (h *host) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if address == "dead:80" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return h.targets.dial(ctx, network, address)
}

// withResults starts an agent with the checks in list, and lets them all get a result. It then
// makes their targets hang, so that they get no further result for ten seconds.
func withResults(t *testing.T, list string, inFile bool) (*host, *Registry) {
	h := newHost(t)
	if inFile {
		h.files = []check.Registration{listOf(list)}
	}
	r := h.start(t, "1")
	if !inFile {
		add(t, r, listOf(list))
	}
	for _, c := range r.Checks() {
		_ = r.UpdateTTL(t.Context(), authorizer, c.ID, health.Passing, "") // UpdateTTL rejects checks that are not TTL checks
	}
	settle(10 * time.Minute)
	h.hanging.Store(true)
	return h, r
}

func TestResultsFollowRenumberedChecks(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a b dead", "b dead", ":1=passing :2=critical"},
		{"a dead", "dead a", ":1=critical :2=passing"},
		{"dead a b", "a b", ":1=passing :2=passing"},
		{"a b dead", "b edited", ":1=passing :2=critical"},
		{"a b dead", "b ttl", ":1=passing :2=critical"},
		{"a b", "b", "=passing"},
		{"a b", "new a b", ":1=passing :2=passing :3=passing"},
		{"dead a", "new dead a", ":1=critical :2=critical :3=passing"},
		{"a b ttl", "b ttl", ":1=passing :2=passing"},
		{"ttl dead", "dead ttl", ":1=critical :2=passing"},
	} {
		for _, how := range []string{"reload", "restart", "registration", "reload before the first sync"} {
			synctest.Test(t, func(t *testing.T) {
				h, r := withResults(t, c.before, how != "registration")
				edited := []check.Registration{listOf(c.after)}
				var err error
				switch how {
				case "registration":
					err = r.AddService(t.Context(), authorizer, edited[0], true)
				case "restart":
					h.files = edited
					h.start(t, "1")
				case "reload":
					h.files, err = edited, r.Load(edited, nil)
				default:
					h.catalog.setDown(&mvcc.Error{Code: mvcc.NoLeader})
					err = h.start(t, "1").Load(edited, nil)
					h.files = edited
					h.catalog.setDown(nil)
				}
				if err != nil {
					t.Fatal(err)
				}
				for _, when := range []string{"", ", and another restart"} {
					settle(3 * time.Second)
					about := fmt.Sprintf("from %q to %q by a %s%s", c.before, c.after, how, when)
					expect(t, about, strings.ReplaceAll(h.listed(t), "service:w", ""), c.want)
					h.start(t, "1")
				}
			})
		}
	}
}

func TestEditDuringAnUpgradeKeepsAFailure(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a b dead", "a b dead", ":1=passing :2=passing :3=critical"},
		{"a b dead", "b dead", ":1=critical :2=critical"},
		{"ttl a dead", "ttl a", ":1=passing :2=critical"},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, r := withResults(t, c.before, true)
			h.stop()
			for _, c := range r.Checks() {
				old := stateRecord{CheckID: c.ID, Status: c.Status, Expires: r.stateOf(c.ID).Expires, Boot: "1", Heartbeat: true}
				content, _ := json.Marshal(old)
				if err := os.WriteFile(r.store.path(stateFolder, c.ID), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			h.files = []check.Registration{listOf(c.after)}
			h.start(t, "1")
			expect(t, c.after, strings.ReplaceAll(h.listed(t), "service:w", ""), c.want)
		})
	}
}

func TestInheritedFailureRestartsTheRemovalTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, r := withResults(t, "a b dead", true)
		edited := listOf("b ttl")
		edited.Checks[1].DeregisterCriticalServiceAfter = 5 * time.Minute
		if err := r.Load([]check.Registration{edited}, nil); err != nil {
			t.Fatal(err)
		}
		settle(4 * time.Minute)
		expect(t, "the instances", ids(r), "w")
	})
}

// Checks with different tokens need separate writes. When two such checks swap their IDs, the
// failure must be written first.
func TestMovedFailureIsWrittenFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, r := withResults(t, "dead a", false)
		h.catalog.wrote()
		edited := listOf("a dead")
		edited.Checks[1].Token = "other"
		add(t, r, edited)
		expect(t, "the writes", h.catalog.wrote(), "+service:w:2=critical +service:w:1=passing")
	})
}

// The new check gets the default ID of a passing check, and its own target hangs.
func TestNewCheckIgnoresTheCatalogsResultUnderItsID(t *testing.T) {
	for _, reloads := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			probe := func(port string) check.Definition {
				return check.Definition{TCP: "192.0.2.1:" + port, Interval: time.Hour}
			}
			h := newHost(t, web("web", probe("1"), check.Definition{TTL: time.Hour}))
			r := h.start(t, "1")
			update(t, r, "service:web:2", health.Critical, "")
			settle(time.Second)
			h.hanging.Store(true)
			h.files = []check.Registration{web("web", probe("2"), probe("1"), check.Definition{TTL: time.Hour})}
			h.catalog.setDown(errNoLeader)
			if r = h.start(t, "1"); reloads {
				if err := r.Load(h.files, nil); err != nil {
					t.Fatal(err)
				}
			}
			h.catalog.setDown(nil)
			settle(3 * time.Second)
			expect(t, "the catalog", h.listed(t), "service:web:1=critical service:web:2=passing service:web:3=critical")
		})
	}
}
