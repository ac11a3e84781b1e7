package local

import (
	"context"
	"fmt"
	"log/slog"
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

func TestFirstStatus(t *testing.T) {
	const passing, warning, critical = health.Passing, health.Warning, health.Critical
	polled := &check.Definition{TCP: "db:80", Interval: time.Minute, Status: passing}
	timed := &check.Definition{ServiceID: "web", TTL: time.Hour, Status: passing}
	script := &check.Definition{ScriptArgs: []string{"true"}, Interval: time.Minute, Status: passing}
	remote := &check.Definition{AliasNode: "db", Status: passing}
	healthy := &stateRecord{Status: warning, Output: "saved", Boot: "1", Heartbeat: true}
	failure := &stateRecord{Status: critical, Output: "saved", Boot: "1", Heartbeat: true}
	released := &stateRecord{Status: warning, Output: "saved", Boot: "1"}
	expired := &stateRecord{Status: warning, Expires: 1}
	row := func(status health.Status) *health.Check { return &health.Check{Status: status, Output: "listed"} }
	kept, ended := startStatus{warning, "saved", carried}, startStatus{critical, "", discarded}
	for name, c := range map[string]struct {
		evidence
		want startStatus
	}{
		"a quick restart":            {evidence{def: polled, saved: healthy, boot: "1"}, kept},
		"a reboot":                   {evidence{def: polled, saved: healthy, boot: "2"}, ended},
		"a long stop":                {evidence{def: polled, saved: healthy, wasDown: true}, ended},
		"an earlier release has run": {evidence{def: polled, saved: released, wasDown: true}, kept},
		"the node has left":          {evidence{def: polled, saved: healthy, listing: lapsed}, ended},
		"the node has failed":        {evidence{def: polled, saved: healthy, listing: lapsed, row: row(warning)}, ended},
		"ACLs hide the check":        {evidence{def: polled, saved: healthy, listing: hidden}, kept},
		"the catalog agrees":         {evidence{def: polled, saved: healthy, listing: listed, row: row(warning)}, startStatus{warning, "listed", carried}},
		"the catalog lags":           {evidence{def: polled, saved: healthy, listing: listed, row: row(passing)}, kept},
		"the catalog has a failure":  {evidence{def: polled, saved: healthy, listing: listed, row: row(critical)}, startStatus{critical, "listed", discarded}},
		"an unsynced failure":        {evidence{def: polled, saved: failure, listing: listed, row: row(passing)}, startStatus{critical, "saved", carried}},
		"never run":                  {evidence{def: polled}, startStatus{passing, "", carried}},
		"never run, and a long stop": {evidence{def: polled, wasDown: true}, ended},
		"an unknown initial status":  {evidence{def: &check.Definition{TCP: "db:80", Status: "up"}}, startStatus{critical, "", carried}},

		"file: new":                    {evidence{def: polled, source: fromFile, wasDown: true, listing: lapsed}, startStatus{passing, "", undecided}},
		"file: before the sync":        {evidence{def: polled, source: fromFile, saved: healthy}, startStatus{passing, "", undecided}},
		"file: an alias of a node":     {evidence{def: remote, source: fromFile, saved: healthy}, kept},
		"file: hidden":                 {evidence{def: polled, source: fromFile, saved: healthy, listing: hidden}, kept},
		"file: a reboot":               {evidence{def: polled, source: fromFile, saved: healthy, boot: "2"}, ended},
		"file: no data":                {evidence{def: polled, source: fromFile, listing: listed, row: row(warning)}, startStatus{warning, "listed", carried}},
		"file: no data, and a failure": {evidence{def: polled, source: fromFile, listing: lapsed, row: row(warning)}, ended},

		"script: a reboot":          {evidence{def: script, source: fromFile, saved: healthy, boot: "2"}, startStatus{passing, "", undecided}},
		"script: the node has left": {evidence{def: script, source: fromFile, saved: healthy, listing: lapsed}, startStatus{passing, "", declared}},
		"script: new":               {evidence{def: script, source: fromFile, listing: hidden}, startStatus{passing, "", declared}},
		"script: a quick restart":   {evidence{def: script, source: fromFile, saved: healthy, listing: hidden}, kept},
		"script: a saved failure":   {evidence{def: script, source: fromFile, saved: failure, boot: "2"}, startStatus{critical, "saved", carried}},
		"script: a listed failure":  {evidence{def: script, source: fromFile, listing: lapsed, row: row(critical)}, startStatus{critical, "listed", discarded}},
		"script: from a client":     {evidence{def: script, saved: healthy, boot: "2"}, ended},

		"TTL: a long stop":          {evidence{def: timed, saved: healthy, wasDown: true, listing: lapsed}, kept},
		"TTL: a reboot":             {evidence{def: timed, saved: healthy, boot: "2"}, startStatus{critical, check.RebootedOutput, discarded}},
		"TTL: the node's, a reboot": {evidence{def: &check.Definition{TTL: time.Hour}, saved: healthy, boot: "2"}, kept},
		"TTL: no status, a reboot":  {evidence{def: &check.Definition{ServiceID: "web", TTL: time.Hour}, source: fromFile, saved: healthy, boot: "2"}, startStatus{critical, check.RebootedOutput, declared}},
		"TTL: expired":              {evidence{def: timed, source: fromFile, saved: expired}, ended},
		"TTL: no report":            {evidence{def: timed}, startStatus{critical, "", declared}},
		"TTL: a file, no report":    {evidence{def: timed, source: fromFile}, startStatus{passing, "", declared}},
		"TTL: a file, a reboot":     {evidence{def: timed, source: fromFile, saved: healthy, boot: "2"}, startStatus{passing, "", declared}},
	} {
		if got := firstStatus(c.evidence); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOldResultsNeverReturnAnInstance(t *testing.T) {
	leave := func(_ *testing.T, h *host) { h.catalog = newFakeCatalog() }
	fail := func(_ *testing.T, h *host) {
		h.catalog.checks[health.SerfHealth] = &health.Check{ID: health.SerfHealth, Status: health.Critical}
	}
	listAs := func(nodeID string) func(*testing.T, *host) {
		return func(_ *testing.T, h *host) {
			h.catalog.node.ID = nodeID
			h.catalog.checks[health.SerfHealth] = &health.Check{ID: health.SerfHealth, Status: health.Passing}
		}
	}
	for name, c := range map[string]struct {
		meanwhile func(*testing.T, *host)
		want      string
	}{
		"a short stop":  {func(*testing.T, *host) { time.Sleep(maxDowntime) }, "passing"},
		"a slow start":  {func(_ *testing.T, h *host) { h.loadTime = time.Minute }, "passing"},
		"hidden checks": {func(_ *testing.T, h *host) { h.catalog.hidden = true }, "passing"},
		"a long stop":   {func(*testing.T, *host) { time.Sleep(maxDowntime + time.Second) }, "critical"},
		"a leave":       {leave, "critical"},
		"a failure":     {fail, "critical"},
		"the same ID":   {listAs(testNode.ID), "passing"},
		"no ID":         {listAs(""), "passing"},
		"another ID":    {listAs("00000000-0000-0000-0001-000000000000"), "critical"},
		"a failure with hidden checks": {func(t *testing.T, h *host) {
			fail(t, h)
			h.catalog.hidden = true
		}, "critical"},
		"a leave, and a quick restart with hidden checks": {func(t *testing.T, h *host) {
			leave(t, h)
			h.catalog.hidden = true
			h.start(t, "1")
		}, "critical"},
		"a leave, and a power loss": {func(t *testing.T, h *host) {
			leave(t, h)
			if err := os.Truncate((&store{folder: h.folder}).path(stateFolder, "file"), 0); err != nil {
				t.Fatal(err)
			}
		}, "critical"},
		"a long stop, and a process that never syncs": {func(t *testing.T, h *host) {
			time.Sleep(time.Minute)
			h.catalog.setDown(&mvcc.Error{Code: mvcc.NoLeader})
			h.start(t, "1")
			h.stop()
			h.catalog.setDown(nil)
		}, "critical"},
	} {
		synctest.Test(t, func(t *testing.T) {
			probe := func(id string) check.Registration {
				return web(id, check.Definition{ID: id, TCP: id + ":80", Interval: time.Minute, Status: health.Passing})
			}
			h := newHost(t, probe("file"), aliasOf("file-alias", "api"))
			r := h.start(t, "1")
			add(t, r, probe("api"))
			add(t, r, aliasOf("alias", "file"))
			settle(2 * time.Minute)
			h.stop()
			h.hanging.Store(true)
			c.meanwhile(t, h)
			r = h.start(t, "1")
			settle(time.Second)
			expect(t, name, states(r), strings.ReplaceAll("alias=S api=S file=S file-alias=S", "S", c.want))
			if wrote := h.catalog.wrote(); strings.Count(wrote, "=") != strings.Count(wrote, "="+c.want) {
				t.Errorf("after %s, the catalog got %s", name, wrote)
			}
		})
	}
}

// After a restart, the failure thresholds must not preserve a healthy status that the agent has
// discarded. The check's first run can fail before or after the agent learns that its node has
// left.
func TestThresholdsDoNotKeepADiscardedResult(t *testing.T) {
	for _, outage := range []time.Duration{0, time.Second} {
		for _, beforeWarning := range []int{0, 1} {
			synctest.Test(t, func(t *testing.T) {
				h, d := newHost(t), rarely(1)
				d.FailuresBeforeWarning, d.FailuresBeforeCritical = beforeWarning, 50
				add(t, h.start(t, "1"), web("web-1", d))
				settle(time.Second)
				h.stop()
				h.listening.Store(false)
				h.catalog = newFakeCatalog()
				if outage > 0 {
					h.catalog.setDown(&mvcc.Error{Code: mvcc.NoLeader})
				}
				r := h.start(t, "1")
				settle(outage)
				h.catalog.setDown(nil)
				settle(5 * time.Second)
				about := fmt.Sprintf("outage of %v, failures_before_warning = %d", outage, beforeWarning)
				if wrote := h.catalog.wrote(); strings.Count(wrote, "=") != strings.Count(wrote, "=critical") {
					t.Errorf("%s: the catalog got %s", about, wrote)
				}
				expect(t, about, said(r, "c1"), "critical: dial tcp 192.0.2.1:1: connection refused")
				h.listening.Store(true)
				settle(10 * time.Second)
				expect(t, about+", once the application runs", h.listed(t), "c1=passing")
			})
		}
	}
}

func TestRestartDoesNotOverloadACommonTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		worker := make(chan struct{}, 1)
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			worker <- struct{}{}
			time.Sleep(time.Second)
			if <-worker; ctx.Err() != nil {
				return nil, ctx.Err()
			}
			conn, peer := net.Pipe()
			return conn, peer.Close()
		}
		r := open(t, Config{Network: dialFunc(dial), Logger: slog.New(slog.DiscardHandler), Metrics: onRun{do: func(_ string, status health.Status, _ time.Duration) {
			expect(t, "a run", string(status), "passing")
		}}})
		service := web("web-1")
		for i := range 12 {
			target := []string{"localhost:80", "127.0.0.1:80"}[i%2]
			service.Checks = append(service.Checks, check.Definition{TCP: target, Interval: time.Minute, Timeout: 1500 * time.Millisecond})
		}
		if err := r.Load([]check.Registration{service}, nil); err != nil {
			t.Fatal(err)
		}
		defer running(r, newFakeCatalog())()
		settle(13 * time.Second)
		if got := states(r); strings.Count(got, "passing") != 12 {
			t.Errorf("got %s", got)
		}
	})
}

func TestRecoveryOnAFullDiskSurvivesARestart(t *testing.T) {
	for _, repaired := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t, web("web-1", slowProbe))
			h.listening.Store(false)
			obstacle := h.start(t, "1").store.path(stateFolder, "probe") + temporary
			settle(time.Second)
			if err := os.Mkdir(obstacle, 0o700); err != nil {
				t.Fatal(err)
			}
			h.listening.Store(true)
			settle(time.Minute)
			if repaired {
				if err := os.Remove(obstacle); err != nil {
					t.Fatal(err)
				}
				settle(time.Minute)
			}
			h.stop()
			h.catalog.hidden = repaired // only the saved result can then keep the status
			h.hanging.Store(true)
			expect(t, fmt.Sprint("repaired: ", repaired), states(h.start(t, "1")), "probe=passing")
		})
	}
}
