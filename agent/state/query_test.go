package state

import (
	"slices"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

func TestServicesRead(t *testing.T) {
	for _, c := range []struct {
		q      any
		blocks bool
		want   []string
	}{
		{&health.ServiceQuery{Service: "web"}, false, []string{"web"}},
		{&health.ServiceChecks{Service: "web"}, false, []string{"web"}},
		{&catalog.Instances{Service: "web"}, false, []string{"web"}},
		{&prepared.ExecuteRemote{Service: prepared.Service{Service: "web"}}, false, []string{"web"}},
		{&prepared.Execute{Name: "web"}, false, []string{""}},
		{&catalog.Instances{}, false, nil},
		{&catalog.Instances{}, true, nil},
		{&catalog.Services{}, false, nil},
		{&catalog.Services{}, true, nil},
		{&health.StateChecks{}, true, []string{""}},
		{&health.Changes{Of: []health.Watched{{Kind: health.WatchService, Name: "web"}, {Kind: health.WatchKey, Name: "db"}}}, true, []string{"web"}},
		{&catalog.Nodes{}, true, nil},
	} {
		if got := ServicesRead(c.q, c.blocks); !slices.Equal(got, c.want) {
			t.Errorf("%T, blocks = %t: got %q, want %q", c.q, c.blocks, got, c.want)
		}
	}
}
