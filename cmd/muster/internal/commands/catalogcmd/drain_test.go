package catalogcmd

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestDrain(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.Name("agent"))
	for _, in := range [][3]string{{"n1", "web", "web"}, {"n2", "web", "web"}, {"n2", "-db", "it's"}} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": %q, "ID": %q}}`, in[0], in[1], in[2]))
	}
	runDrainSteps(t, a, []drainStep{
		{"drain", "select a host with -node", 1},
		{"drain -node=", "not be empty", 1},
		{"drain -node=n1 web", `select an instance of "web" with -id`, 1},
		{"drain -id=web", "exists on 2 nodes", 1},
		{"drain -id=web web", "exists on 2 nodes", 1},
		{"drain -node=n3", "is not in the catalog; to drain it anyway, add -force", 1},
		{"drain -list -node=n1", "cannot be combined", 1},
		{"drain -dry-run -node=n1", `Dry run: would drain node "n1". Service Affected Available afterwards web 1 1`, 0},
		{"drain -dry-run -node=n2", `last available instance of "-db"`, 1},
		{"drain -list", "Nothing is drained.", 0},
		{"drain -node=n1 -reason=disk\x1b[2J", `Drained node "n1".`, 0},
		{"drain -node=n1", `Already drained: node "n1".`, 0},
		{"drain -list", `via agent disk\x1b[2J`, 0},
		{"why web", `Reason: disk\x1b[2J Action: to end this drain, run: muster undrain -wait=1m -node=n1`, 0},
		{"traffic show web", "drained regardless of the traffic policy", 0},
		{"drain -node=n2", `last available instance of "-db", "web"; to drain it anyway, add -force`, 1},
		{"drain -force -id=it's -- -db", "Warning: this takes the last available instance of -db.", 0},
		{"why -- -db", `muster undrain -wait=1m -node=n2 -id='it'\''s' -- -db`, 1},
		{"undrain -node=n2", `There is no drain of node "n2". Warning: another drain or the traffic policy still excludes 1 of the instances of -db`, 0},
		{"undrain -id=it's -- -db", `Ended the drain of instance "it's" of "-db" on "n2".`, 0},
		{"undrain -format=json -node=n1", `"Changed": true`, 0},
		{"drain -list -format=json", "[]", 0},
	}...)
}

func TestDrainWaits(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.Name("agent"))
	register := func(node, service, status string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(
			`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": %q}, "Check": {"CheckID": %[2]q, "ServiceID": %[2]q, "Status": %q}}`, node, service, status))
	}
	for _, node := range []string{"n1", "n2"} {
		register(node, "api", "passing")
		register(node, "web", "passing")
	}
	runDrainSteps(t, a, []drainStep{
		{"drain -dry-run -wait=1m -node=n1", "cannot be combined", 1},
		{"drain -wait=-1s -node=n1", "must not be negative", 1},
		// These waits cannot be confirmed, because the agent has been recording its clients for
		// less time than -idle.
		{"drain -wait=1ms -idle=1h -node=n1", "Not confirmed for api", 2},
		{"drain -wait=1ms -idle=1h -node=n1", "Unknown: clients of agent", 2},
		{"drain -wait=1ms -idle=1h -node=n1", "silent for -idle (1h0m0s)", 2},
		{"drain -wait=2h -node=n1", `the drain is in effect, but the wait for the clients of "api" failed`, 1},
		{"drain -wait=1m -idle=1ms -grace=0s -node=n1", "Confirmed for web", 0},
		{"drain -wait=1m -idle=1ms -grace=0s -format=json -node=n1", `"Confirmed": true`, 0},
	}...)
	a.Put(t, "/v1/drains", `{"Node": "n2", "Service": "api", "ServiceID": "api", "Force": true}`)
	a.Put(t, "/v1/catalog/deregister", `{"Node": "n2", "ServiceID": "api"}`)
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Node": "n3", "Percent": 5}]}`)
	register("n3", "web", "passing")
	register("n1", "web", "critical")
	runDrainSteps(t, a, []drainStep{
		{"undrain -wait=1ms -node=n1", `Did not undrain node "n1", because check "web" is critical.`, 2},
		{"undrain -wait=1ms -node=n1 -id=web web", `check "web" is critical`, 2},
		{"drain -wait=1ms -idle=1h -node=n2 -id=api api", "Not confirmed for api", 2},
		{"drain -wait=1ms -force -node=n5", "there is no service to wait for", 0},
		{"drain -dry-run -node=n2", "this leaves only canaries of web", 0},
		{"undrain -wait=1ms -node=n4", "it is not in the catalog", 2},
		{"undrain -wait=1ms -id=gone web", "it is not in the catalog", 2},
		{"undrain -wait=1m -node=n2 -id=web web", "There is no drain", 0},
	}...)
	register("n1", "web", "warning")
	runDrainSteps(t, a, []drainStep{
		{"undrain -wait=1ms -node=n1", `check "web" has a warning that it did not have before the drain`, 2},
		{"undrain -node=n1", `Ended the drain of node "n1".`, 0},
		{"drain -force -node=n1", `node "n1"`, 0},
		{"undrain -wait=1m -node=n1", `Ended the drain of node "n1".`, 0},
		{"drain -node=n3", "Drained", 0},
		{"drain -node=n2", `"web" (only instances with warnings would remain)`, 1},
		{"drain -force -node=n2", "this leaves only instances of web with warnings", 0},
	}...)
}

func TestDrainWarnsOfALostPort(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t)
	for id, more := range map[string]string{"old": "", "new": `, {"Name": "grpc", "Port": 90}`} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n", "Address": "192.0.2.1",
			"Service": {"Service": "shop", "ID": %q, "Ports": [{"Name": "http", "Port": 80, "Default": true}%s]}}`, id, more))
	}
	const warning = "Warning: this takes the last instance of shop that serves the named port grpc."
	runDrainSteps(t, a, drainStep{"drain -dry-run -id=new", warning, 0}, drainStep{"drain -id=new", warning, 0})
}

func TestDrainNames(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.Name("agent"))
	for _, in := range [][4]string{{"alpha", "orders", "first", "primary"}, {"beta", "orders", "twin", "replica"}, {"alpha", "web", "twin", "v1"}} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Service": {"Service": %q, "ID": %q, "Tags": [%q]}}`, in[0], in[1], in[2], in[3]))
	}
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "v0", "Weight": 0}]}`)
	a.Put(t, "/v1/agent/maintenance?enable=true", "")
	runDrainSteps(t, a, []drainStep{
		{"drain -id=twin", `2 services have an instance "twin" (orders, web)`, 1},
		{"drain -dry-run -node=beta -id=twin", `instance "twin" of "orders"`, 0},
		{"drain -id=first", "last available instance of orders with the tag primary.", 0},
		{"drain -list", `with a weight of 0: web. See "muster traffic show". Note: in maintenance mode: node agent.`, 0},
		{"undrain -id=frist", `did you mean "first"?`, 1},
		{"undrain -id=first odrers", `Did you mean "orders"?`, 0},
		{"undrain -wait=1ms -node=alhpa -id=first orders", `Did you mean "alpha"?`, 2},
		{"consumers odrers", `Did you mean "orders"?`, 0},
	}...)
	a.Put(t, "/v1/catalog/deregister", `{"Node": "alpha"}`)
	a.Put(t, "/v1/catalog/register", `{"Node": "beta", "Address": "192.0.2.1", "Service": {"Service": "orders", "ID": "first"}}`)
	runDrainSteps(t, a, []drainStep{
		{"undrain -wait=1ms -id=first", "it is not in the catalog", 2},
		{"undrain -id=first", `Ended the drain of instance "first" of "orders" on "alpha"`, 0},
	}...)
}

func TestGraceIsPaidOnce(t *testing.T) {
	for drains, want := range map[string]int{`[{"Node": "n1"}]`: 0, `[]`: exitUnconfirmed} {
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodPut:
				fmt.Fprintf(w, `{"Node": "n1", "Services": [%s{"Name": "b"}]}`, strings.Repeat(`{"Name": "a"}, `, maxConcurrentWaits))
			case r.URL.Path == "/v1/drains":
				_, _ = io.WriteString(w, drains)
			default:
				fmt.Fprintf(w, `{"Confirmed": %t}`, r.FormValue("grace") == "0s")
			}
		}))
		began := time.Now()
		got := runLine("", "drain", "-http-addr="+agent.URL, "-node=n1", "-wait=1m", "-grace=100ms")
		if agent.Close(); got.Code != want || time.Since(began) < 100*time.Millisecond {
			t.Errorf("with the drains %s: got %+v after %v", drains, got, time.Since(began))
		}
	}
}

func TestWaitProgress(t *testing.T) {
	if got, want := waitProgress([]string{"web", "api"}, 5, 1200*time.Millisecond), "Waiting for the clients of web, ... (3 of 5 done, 1s)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

type drainStep struct {
	line, want string
	code       int
}

func runDrainSteps(t *testing.T, a *agenttest.Agent, steps ...drainStep) {
	t.Helper()
	for _, step := range steps {
		words := strings.Fields(step.line)
		at := 1
		if words[0] == "traffic" {
			at = 2
		}
		r := runLine("", slices.Insert(words, at, "-http-addr="+a.HTTP)...)
		if got := strings.Join(strings.Fields(r.Out+r.Err), " "); r.Code != step.code || !strings.Contains(got, step.want) {
			t.Errorf("%s: got %d %q, want %d %q", step.line, r.Code, got, step.code, step.want)
		}
	}
}

func TestDrainOfABridgeWarns(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t)
	a.Put(t, "/v1/bridge/old", `{"Format": "dubbo", "Path": "/dubbo"}`)
	a.Put(t, "/v1/catalog/register", `{"Node": "bridge-host", "Address": "10.0.0.1"}`)
	runDrainSteps(t, a, drainStep{"drain -node=bridge-old", "out of service in ZooKeeper", 0})
	r := new(drainRunner)
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	r.Define(flags)
	if err := flags.Parse([]string{"-http-addr=" + a.HTTP}); err != nil || r.isBridge("bridge-host") || r.isBridge("host") {
		t.Error("an ordinary node counts as a bridge", err)
	}
}
