package enforce

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/kv/etcd"
)

// Checking a key with a long name allocates memory. The number of allocations therefore shows how
// many keys were checked, without measuring time.
func TestCostOfAPutDoesNotGrowWithItsLease(t *testing.T) {
	const quota = 1 << 30
	allocations := func(keys int) float64 {
		s := newServer(t)
		s.token("app", `etcd_key_prefix "/app/" { policy = "write" }`)
		s.apply(&etcd.Grant{ID: 7, TTL: 600, Quota: quota})
		var put *etcd.Write
		for i := range keys {
			put = &etcd.Write{Op: etcd.Op{Put: &etcd.Put{Key: fmt.Sprintf("/app/%064d", i), Lease: 7}}, Quota: quota}
			s.apply(put)
		}
		return testing.AllocsPerRun(10, func() {
			if refusal := s.Write(s.View(), "app", put); refusal != nil {
				t.Fatal(refusal.Err)
			}
		})
	}
	if few, many := allocations(10), allocations(1000); many > few+100 {
		t.Errorf("authorizing a put takes %v allocations with 10 keys on its lease, and %v with 1,000", few, many)
	}
}
