package ui_test

import (
	"encoding/base64"
	"flag"
	"fmt"
	"net/url"
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

var screenshotFile = flag.String("screenshot", "", "with -browser, save the README's screenshot to this PNG `file`")

// takeScreenshot shows a service with one failing instance, and saves the view if -screenshot is set.
func takeScreenshot(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.Name("node-1"), agenttest.HCL(`ui_config { enabled = true }`))
	for subnet, s := range []struct {
		name, tag       string
		port, instances int
	}{
		{"web", "v2.4", 8080, 4}, {"checkout", "v1.9", 8443, 3}, {"search", "v3.0", 9200, 2}, {"auth", "grpc", 9000, 2},
		{"inventory", "grpc", 9000, 3}, {"postgres", "primary", 5432, 1}, {"redis", "cache", 6379, 3},
	} {
		for i := 1; i <= s.instances; i++ {
			a.Put(t, "/v1/agent/service/register", fmt.Sprintf(
				`{"Name": %q, "ID": "%s-%d", "Tags": [%q], "Address": "10.0.%d.%d", "Port": %d, "Check": {"Name": "Readiness", "TTL": "1h", "Status": "passing"}}`,
				s.name, s.name, i, s.tag, subnet, 10+i, s.port))
		}
	}
	a.Put(t, "/v1/agent/check/warn/service:search-1", "")
	a.Put(t, "/v1/agent/check/fail/service:checkout-2?note="+url.QueryEscape("database connection pool exhausted (50 of 50 in use)"), "")

	b.resize(1200)
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/services/checkout?instance=node-1/checkout-2")})
	b.until(`one('.why', 'Unavailable') && one('.checks pre', 'pool exhausted') && one('.head', '2 of 3 instances passing')`)
	b.until(`all('.rows a').length === 8 && one('button', 'Outage 0') && one('button', 'Degraded 2') && one('button', 'History')`)
	if *screenshotFile == "" {
		return
	}
	b.eval("document.activeElement.blur()")
	png, err := base64.StdEncoding.DecodeString(text(b.call("Page.captureScreenshot", nil)["data"]))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(*screenshotFile, png, 0o644); err != nil {
		t.Fatal(err)
	}
}
