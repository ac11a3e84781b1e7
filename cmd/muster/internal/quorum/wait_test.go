package quorum

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/consul/api"
)

// failingCluster is a stub cluster that reports healthy servers until it is asked for a diagnosis.
// It then returns findings, and loses a server if losesServer is set.
type failingCluster struct {
	findings            string
	losesServer, failed bool
}

func (c *failingCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if strings.HasSuffix(r.URL.Path, "/doctor") {
		c.failed = c.losesServer
		fmt.Fprintf(w, `{"Findings": [%s]}`, c.findings)
	} else {
		fmt.Fprintf(w, `{"Servers": {"a": {"Name": "a", "Status": "leader", "Healthy": true},
			"b": {"Name": "b", "Status": "voter", "Healthy": true}, "c": {"Name": "c", "Status": "voter", "Healthy": %t}}}`, !c.failed)
	}
	return w.Result(), nil
}

func TestFailureDuringExamination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, cluster := range map[string]*failingCluster{
			"<nil>":            {findings: `{"Severity": "warning", "Check": "quorum"}`},
			"no leader":        {findings: `{"Severity": "error", "Check": "quorum", "Node": "a", "Summary": "no leader"}`},
			"c is not healthy": {losesServer: true},
		} {
			client, err := api.NewClient(&api.Config{HttpClient: &http.Client{Transport: cluster}})
			if err != nil {
				t.Fatal(err)
			}
			if err := AwaitStop(io.Discard, client, "a", 0); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}
