package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/api/apitype"
)

func TestExpiringIssuerIsNamed(t *testing.T) {
	got := expiring(Report{Node: "n1"}, certs.Expiring{File: "chain.pem", Issuer: "CN=mid", At: time.Now()})
	if !strings.Contains(got.Summary, `"CN=mid" in the chain of chain.pem on n1 expires`) || got.Command == renewCommand {
		t.Errorf("got %+v", got)
	}
}

func TestRegisteredMemory(t *testing.T) {
	for _, c := range []struct {
		bytes, limit int64
		want         apitype.Severity
	}{{0, 0, ""}, {699, 1000, ""}, {700, 1000, apitype.SeverityWarning}, {1001, 1000, apitype.SeverityError}} {
		var f findings
		var got apitype.Severity
		if f.checkRegisteredMemory(Report{RegisteredBytes: c.bytes, RegisteredLimit: c.limit}); len(f.found) > 0 {
			got = f.found[0].Severity
		}
		if got != c.want {
			t.Errorf("%d of %d bytes: got %+v, want %q", c.bytes, c.limit, f.found, c.want)
		}
	}
}
