package explain

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/api/apitype"
)

func TestRemark(t *testing.T) {
	for _, c := range []struct{ service, address, want string }{
		{"web", "10.0.0.1", ""},
		{"web", "db.example.com", `its address "db.example.com" is a hostname`},
		{"web", "10.0.0.1:80", ""},
		{"web", "", ""},
		{"api.v2", "10.0.0.1", `its name "api.v2" has a dot, so DNS resolves it only while no service is named "v2"`},
		{"api..v2", "10.0.0.1", "the service cannot be resolved through DNS: its name has an empty DNS label"},
		{strings.Repeat("x", 63), "10.0.0.1", ""},
		{"api." + strings.Repeat("x", 64), "10.0.0.1", "the service cannot be resolved through DNS: its name has a DNS label of 64 bytes"},
	} {
		got := remark(&apitype.InstanceReasons{Service: c.service, Address: c.address})
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s at %s: %q, want %q", c.service, c.address, got, c.want)
		}
	}
}
