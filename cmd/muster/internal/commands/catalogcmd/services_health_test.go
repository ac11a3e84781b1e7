package catalogcmd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRegisterFlagsDefineWeightAndChecks(t *testing.T) {
	for flags, want := range map[string]string{
		"":                             "{{0 0} []}",
		"-weight=3":                    "{{3 1} []}",
		"-port=80 -check-http=/health": "{{0 0} [{service:web http://localhost:80/health  10s  }]}",
		"-port=80 -address=2001:db8::1 -check-http=/ -id=web-1": "{{0 0} [{service:web-1 http://[2001:db8::1]:80/  10s  }]}",
		"-check-http=https://web.test/up -check-interval=1m":    "{{0 0} [{service:web https://web.test/up  1m0s  }]}",
		"-check-tcp=db.test:80 -weight=65535":                   "{{65535 1} [{service:web  db.test:80 10s  }]}",
		"-check-tcp=5432":                                       "{{0 0} [{service:web  localhost:5432 10s  }]}",
		"-check-tcp=5432 -check-timeout=1s":                     "{{0 0} [{service:web  localhost:5432 10s  1s}]}",
		"-port=80 -check-http=/ -check-timeout=1s":              "{{0 0} [{service:web http://localhost:80/  10s  1s}]}",
		"-check-ttl=30s":                                        "{{0 0} [{service:web    30s }]}",
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{registerPath: {}})
		runLine("", strings.Fields("services register -name=web -http-addr="+stub.Address()+" "+flags)...).
			Check(t, clitest.Want{Out: "Registered service: web\n"})
		body := clitest.DecodeJSON[struct {
			Weights struct{ Passing, Warning int }
			Checks  []struct{ CheckID, HTTP, TCP, Interval, TTL, Timeout string }
		}](t, stub.Requests[1].Body)
		if got := fmt.Sprint(body); got != want {
			t.Errorf("%q: got %s, want %s", flags, got, want)
		}
	}
}

func TestRegisterRejectsInvalidHealthFlags(t *testing.T) {
	stub := clitest.NewAgent(t, nil)
	for flags, want := range map[string]string{
		"-name=web -weight=0":                           "-weight must be from 1 to 65535, but is 0",
		"-name=web -weight=65536":                       "but is 65536",
		"-name=web -check-http=/health":                 "needs -port",
		"-name=web -check-http=localhost:80":            "-check-http must begin with http://",
		"-name=web -check-http=localhost/health":        "-check-http must begin with http://",
		"-name=web -check-http=web.test/health":         "-check-http must begin with http://",
		"-name=web -check-http=health":                  `use "/health"`,
		"-name=web -check-http=v1/health.json":          `use "/v1/health.json"`,
		"-name=web -check-tcp=80 -check-timeout=0":      "must be positive, but is 0s",
		"-name=web -check-ttl=30s -check-timeout=1s":    "-check-timeout needs -check-http or -check-tcp",
		"-check-timeout=1s web.hcl":                     "either files or flags",
		"-name=web -check-tcp=localhost":                "has no port",
		"-name=web -check-ttl=0":                        "positive duration",
		"-name=web -check-ttl=30":                       "positive duration",
		"-name=web -check-ttl=30s -check-interval=5s":   "needs -check-http or -check-tcp",
		"-name=web -check-tcp=a:1 -check-interval=10ms": "at least 1s, but is 10ms",
		"-name=web -check-tcp=":                         "needs a value",
		"-name=web -check-tcp -port=80":                 "needs a value",
		"-name=web -check-tcp=80 -check-ttl=30s":        "only one check",
		"-weight=2 web.hcl":                             "either files or flags",
	} {
		got := runLine("", strings.Fields("services register -http-addr="+stub.Address()+" "+flags)...)
		if got.Code == 0 || !strings.Contains(got.Err, want) {
			t.Errorf("%q: got %+v, want an error with %q", flags, got, want)
		}
	}
	if lines := stub.Lines(); len(lines) > 0 {
		t.Errorf("the agent received %q", lines)
	}
}

func TestRegisterFlagsReportEarlierChecks(t *testing.T) {
	a := agenttest.Start(t)
	register := func(flags string, want clitest.Want) {
		t.Helper()
		runLine("", strings.Fields("services register -name=web -http-addr="+a.HTTP+" "+flags)...).Check(t, want)
	}
	const registered = "Registered service: web\n"
	register("-check-ttl=1m -weight=3", clitest.Want{Out: registered})
	a.Put(t, "/v1/agent/check/pass/service:web", "")
	if status, body, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/health/service/id/web", nil); status != http.StatusOK || !strings.Contains(body, `"Passing": 3`) {
		t.Errorf("got %d %s, %v", status, body, err)
	}
	a.Put(t, "/v1/agent/check/register", `{"Name": "old", "ServiceID": "web", "TTL": "1m"}`)
	register("-check-ttl=1m", clitest.Want{Out: registered, Err: `keeps the check "old"`})
	register("-check-ttl=1m -replace-checks", clitest.Want{Out: registered + "Removed check: old\n"})
	register("-weight=2", clitest.Want{Out: registered, Err: `keeps the check "service:web"`})
}
