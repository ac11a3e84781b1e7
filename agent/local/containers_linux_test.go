package local

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

func TestOnlyALabelsCheckIgnoresTheProxy(t *testing.T) {
	const isChild = "MUSTER_TEST_OWN_PROCESS"
	if os.Getenv(isChild) == "" { // net/http reads the environment only once
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
		child.Env = append(os.Environ(), isChild+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	// The server is both the application and the proxy. A request to a proxy has the whole URL.
	requests := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r.RequestURI }))
	t.Cleanup(server.Close)
	t.Setenv("HTTP_PROXY", server.URL)
	t.Setenv("NO_PROXY", "localhost")
	target := strings.Replace(server.URL, "127.0.0.1", "0.0.0.0", 1) // loopback addresses never use a proxy
	probe := func(id string) *check.Definition {
		return &check.Definition{ID: id, Name: id, HTTP: target + "/" + id, Interval: time.Hour}
	}

	r := open(t, Config{})
	defer running(r, newFakeCatalog())()
	service := catalog.Service{ID: "docker-web", Name: "web"}
	if err := r.SetContainer(Container{Service: service, StateID: "state", Status: health.Passing, Probe: probe("label")}); err != nil {
		t.Fatal(err)
	}
	expect(t, "the request of the label's check", <-requests, "/label")
	add(t, r, web("other", *probe("client")))
	expect(t, "the request of a client's check", <-requests, target+"/client")
}
