package explain

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/api"
)

func TestRemark(t *testing.T) {
	for _, c := range []struct{ service, address, want string }{
		{"web", "10.0.0.1", ""},
		{"web", "db.example.com", `its address "db.example.com" is a hostname`},
		{"web", "10.0.0.1:80", ""},
		{"web", "", ""},
		{"api.v2", "10.0.0.1", `the service cannot be resolved through DNS: its name "api.v2" has a dot: DNS interprets it as service "v2" with the tag "api"`},
	} {
		got := remark(&api.InstanceReasons{Service: c.service, Address: c.address})
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s at %s: %q, want %q", c.service, c.address, got, c.want)
		}
	}
}
