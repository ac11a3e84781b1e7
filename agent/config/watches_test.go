package config

import (
	"reflect"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

func TestWatches(t *testing.T) {
	c, err := load(Sources{Dev: true, HCL: []string{`watches = [
		{ type = "key", key = "app/a", args = ["true", "it's"], token = "t", datacenter = "dc1", stale = true },
		{ type = "keyprefix", prefix = "app/", handler = "cat > /dev/null && true" },
		{ type = "service", service = "web", tag = "v1", passingonly = true, filter = "Node.Meta.a == b", args = "true" },
		{ type = "service", service = "web", tag = ["v1", "blue"], handler_type = "http", http_handler_config { path = "http://127.0.0.1:1/x" } },
		{ type = "checks", state = "critical", handler_type = "http", http_handler_config {
			path = "https://example.com", method = "put", timeout = "3s", header { A = ["b", "c"] }, tls_skip_verify = true } },
		{ type = "event", name = "deploy", handler_type = "script", args = ["true"] },
	]`}}, testHost())
	if err != nil {
		t.Fatal(err)
	}
	want := []watch.Definition{
		{Type: "key", Key: "app/a", Token: "t", Datacenter: "dc1", Stale: true, Args: []string{"true", "it's"}},
		{Type: "keyprefix", Prefix: "app/", Args: subprocess.Shell("cat > /dev/null && true")},
		{Type: "service", Service: "web", Tags: []string{"v1"}, PassingOnly: true, Filter: "Node.Meta.a == b", Args: []string{"true"}},
		{Type: "service", Service: "web", Tags: []string{"v1", "blue"}, HTTP: &watch.URL{URL: "http://127.0.0.1:1/x", Method: "POST", Timeout: 10 * time.Second}},
		{Type: "checks", State: "critical", HTTP: &watch.URL{
			URL: "https://example.com", Method: "PUT", Timeout: 3 * time.Second, Header: map[string][]string{"A": {"b", "c"}}, TLSSkipVerify: true}},
		{Type: "event", Name: "deploy", Args: []string{"true"}},
	}
	for i, d := range c.Watches {
		if !reflect.DeepEqual(d, want[i]) {
			t.Errorf("watch %d is\n%+v, want\n%+v", i, d, want[i])
		}
	}
	if len(c.Watches) != len(want) {
		t.Errorf("%d watches, want %d", len(c.Watches), len(want))
	}
}
