package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestLaterChangeOfTagsWins(t *testing.T) {
	// Each key is a list of steps, and each step is an action with an optional tag. The action
	// "other" changes the tags in the catalog, and "plain" is a configuration file without
	// EnableTagOverride. With "quit", the agent leaves the cluster.
	for steps, want := range map[string]string{
		"start register=a other=x sync":                                     "x",
		"start register=a other=x sync register=a":                          "x",
		"start register=a other=x port register=a":                          "x",
		"start register=a other=x sync register=b":                          "b",
		"start register=a other=b sync other=x register=b":                  "b",
		"start register=a other=x sync register=b other=y sync":             "y",
		"start register=a other=x start register=a":                         "x",
		"start register=a register=b other=x start":                         "x",
		"start register=a down register=b register=b up sync":               "b",
		"start register=a other=x down register=b stop up start":            "b",
		"start register=a other=x sync down deregister register=a up sync":  "a",
		"start register=a other=x stop upgrade start":                       "x",
		"start register=a register=b restore=a sync":                        "b",
		"start register=a register=b restore=a port register=b":             "b",
		"start register=a other=x sync stop restore=a start":                "x",
		"start register=a register=b restore=a other=x sync":                "x",
		"start register=a down deregister register=b stop up start":         "b",
		"start register=a stop upgrade down start register=b stop up start": "b",
		"file=a start other=x reload start reload":                          "x",
		"file=a start other=x sync file=b reload":                           "b",
		"file=a start other=x stop file=b start":                            "b",
		"file=a start stop file= start":                                     "",
		"file=a start stop upgrade down start stop file=b up start":         "b",
		"file=a start other=x stop upgrade down start stop up start":        "x",
		"file=a start stop upgrade start stop file=b start":                 "b",
		"file=a start register=b reload start":                              "b",
		"file=a start register=b start register=a":                          "a",
		"file=a start register=b stop leave start register=b":               "b",
		"start register=a other=b sync register=b other=x sync":             "x",
		"start neighbor=n register=a other=x port register=a":               "x",
		"start register=a vanish port register=a":                           "a",
		"plain=a start other=x sync":                                        "a",
		"plain=a start stop file=b start":                                   "b",
		"file=a start plain=b reload stop file=a start":                     "a",

		"file=a start other=x quit start":                           "x",
		"start register=a other=x quit start quit start register=a": "x",
		"file=a start other=x quit file=b start":                    "b",
		"start neighbor=n register=a other=x quit start":            "x",
		"file=a start other=x quit wait start":                      "a",
		"file=a start other=x quit down start wait up sync":         "a",
		"file=a start other=x quit wait down start quit up start":   "a",
		"file=a start other=x second down quit up start":            "a",
		"start register=a file=b reload other=x register=a":         "a",
		"file=a start other=x register=a":                           "x",
		"start register=a other=x file=a reload":                    "x",
		"start register=a other=x file=a start":                     "x",
		"start register=a other=x file=b reload":                    "b",
		"file=a start other=x second lose sync":                     "x",
		"start wait register=a other=x second lose sync":            "x",

		// The first case is a known wrong result, which docs/reference/limits.md describes. The
		// second is its remedy.
		"file=a start stop wipe file=b start":                   "a",
		"file=a start stop wipe file=b start deregister reload": "b",
	} {
		synctest.Test(t, func(t *testing.T) {
			h, port, index := newHost(t), 80, uint64(0)
			var r *Registry
			for step := range strings.FieldsSeq(steps) {
				action, tag, _ := strings.Cut(step, "=")
				reg := web("db")
				reg.Service.Tags, reg.Service.Port, reg.Service.EnableTagOverride = strings.Fields(tag), port, action != "plain"
				var err error
				switch action {
				case "start":
					r = h.start(t, "1")
				case "stop":
					h.stop()
				case "register":
					add(t, r, reg)
				case "deregister":
					err = r.RemoveService(t.Context(), authorizer, "db")
				case "file", "plain":
					h.files = []check.Registration{reg}
				case "reload":
					err = r.Load(h.files, nil)
				case "port":
					port++
				case "sync":
					time.Sleep(2 * FullSyncInterval)
				case "down":
					h.catalog.setDown(&mvcc.Error{Code: mvcc.NoLeader})
				case "up":
					h.catalog.setDown(nil)
				case "neighbor":
					reg.Service.ID, reg.Service.EnableTagOverride = "web", false
					err = r.Load([]check.Registration{reg}, nil)
				case "vanish":
					h.catalog.mu.Lock()
					h.catalog.node = nil
					h.catalog.mu.Unlock()
				case "leave":
					h.catalog = newFakeCatalog()
				case "quit":
					r.FinishSync()
					h.stop()
					h.catalog.lose()
				case "lose":
					h.catalog.lose()
				case "second":
					time.Sleep(time.Second)
				case "wait":
					time.Sleep(maxDowntime + time.Second)
				case "wipe":
					h.folder = t.TempDir()
				case "upgrade":
					err = os.RemoveAll(filepath.Join(h.folder, tagsFolder))
				case "other", "restore":
					index++
					there := h.catalog.service("db")
					there.Tags, there.ModifyIndex = reg.Service.Tags, index
					h.catalog.mu.Lock()
					h.catalog.services["db"] = &there
					if action == "restore" {
						h.catalog.lineage.Began = index
					}
					h.catalog.mu.Unlock()
				}
				if err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			expect(t, steps, strings.Join(h.catalog.service("db").Tags, ","), want)
			settle(2 * FullSyncInterval)
			expect(t, steps+", later at the agent", strings.Join(r.Services()[0].Tags, ","), want)
			if err := r.RemoveService(t.Context(), authorizer, "db"); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			expect(t, steps+", files after the removal", listFiles(t, h.folder), "")
		})
	}
}
