package local

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// The instance "old" listens until the step "stop". The instance "new" of another service then
// registers the same address and port, unless a step changes that.
func TestRemoveAbandoned(t *testing.T) {
	for steps, want := range map[string]string{
		"register":                             "new old",
		"register stop":                        "new",
		"register stop listen":                 "new",
		"register stop restart":                "new",
		"register stop reload":                 "new",
		"register stop register":               "new old",
		"register stop denied":                 "new old",
		"register stop overtaken":              "new old",
		"register stop other-port":             "new old",
		"register stop other-address":          "new old",
		"register hang":                        "new old",
		"stop register":                        "new old",
		"file stop":                            "new old",
		"register second-name stop":            "new old second",
		"no-expiry register stop":              "new old",
		"other-check register stop":            "new old",
		"register stop listen minute-later":    "new old",
		"register stop listen reload register": "new old",
	} {
		synctest.Test(t, func(t *testing.T) {
			h, authorize := newHost(t), func(string) error { return nil }
			r := h.start(t, "1")
			old, next := web("old", check.Definition{TCP: "192.0.2.1:80", Interval: time.Second, DeregisterCriticalServiceAfter: time.Hour}), web("new")
			old.Service.Address, next.Service.Address, next.Service.Name = "192.0.2.1", "192.0.2.1", "api"
			for step := range strings.FieldsSeq(steps) {
				switch step {
				case "register":
					add(t, r, old)
				case "second-name":
					second := web("second", check.Definition{TCP: "192.0.2.1:80", Interval: time.Second,
						DeregisterCriticalServiceAfter: old.Checks[0].DeregisterCriticalServiceAfter})
					second.Service.Address, second.Service.Name = "192.0.2.1", "second"
					add(t, r, second)
				case "file":
					h.files = append(h.files, old)
					fallthrough
				case "reload":
					if err := r.Load(h.files, nil); err != nil {
						t.Fatal(err)
					}
				case "restart":
					r = h.start(t, "1")
				case "stop", "listen":
					h.listening.Store(step == "listen")
				case "hang":
					h.hanging.Store(true)
				case "minute-later":
					time.Sleep(time.Minute)
				case "no-expiry":
					old.Checks[0].DeregisterCriticalServiceAfter = 0
				case "other-check":
					old.Checks[0].TCP = "192.0.2.9:5432"
				case "other-port":
					next.Service.Port++
				case "other-address":
					next.Service.Address = "192.0.2.2"
				case "denied":
					authorize = func(string) error { return errors.New("denied") }
				case "overtaken":
					authorize = func(string) error { add(t, r, old); return nil }
				}
				settle(15 * time.Second)
			}
			add(t, r, next)
			r.RemoveAbandoned(t.Context(), authorizer, &next.Service, authorize)
			expect(t, steps, ids(r), want)
		})
	}
}
