package doctor

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
)

func TestRefusedFaults(t *testing.T) {
	here := []netip.Addr{netip.IPv4Unspecified()}
	n, registered := hostNetwork{bound: map[int][]netip.Addr{80: here, 81: here}}, []*catalog.Service{{ID: "known", Port: 81}}
	for name, c := range map[string]struct {
		apitype.RefusedRegistration
		want int
	}{
		"running":          {apitype.RefusedRegistration{ID: "a", Port: 80, Time: time.Now()}, 1},
		"stopped":          {apitype.RefusedRegistration{ID: "a", Port: 82, Time: time.Now()}, 0},
		"long ago":         {apitype.RefusedRegistration{ID: "a", Port: 80}, 0},
		"another's port":   {apitype.RefusedRegistration{ID: "a", Port: 81, Time: time.Now()}, 0},
		"still registered": {apitype.RefusedRegistration{ID: "known", Port: 80, Time: time.Now()}, 0},
	} {
		if got := refusedFaults([]apitype.RefusedRegistration{c.RefusedRegistration}, registered, n); len(got) != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestUnfilteredCallersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var u unfilteredCallers
		for i := range 2 * maxUnfiltered {
			u.add(consumer.Lookup{Service: fmt.Sprint("web-", i)})
		}
		if got := len(u.faults()); got != maxUnfiltered {
			t.Errorf("got %d callers", got)
		}
		time.Sleep(unfilteredTime + 1)
		if u.add(consumer.Lookup{Service: "web", Denied: true}); len(u.faults()) > 0 {
			t.Errorf("got %+v", u.faults())
		}
	})
}
