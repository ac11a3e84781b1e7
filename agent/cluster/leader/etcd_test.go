package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/kv/etcd"
)

func TestEtcdCompaction(t *testing.T) {
	const puts, size = 10, 10 * (etcd.RowOverhead + 1)
	for name, c := range map[string]struct {
		config   Etcd
		versions int
	}{
		"off":             {Etcd{QuotaBytes: size}, puts},
		"below the quota": {Etcd{CompactAtQuota: true, QuotaBytes: 2 * size}, puts},
		"at the quota":    {Etcd{CompactAtQuota: true, QuotaBytes: size}, 5},
		"retention":       {Etcd{Retention: 2 * time.Minute}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				d := w.deps()
				d.Etcd = c.config
				for range puts {
					if err := d.Apply(t.Context(), &etcd.Write{Op: etcd.Op{Put: &etcd.Put{Key: "a"}}, Quota: size}); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Minute)
				}
				go d.compactEtcd(t.Context())
				for _, want := range []int{puts, c.versions} { // before and after the delay
					time.Sleep(etcdTrimDelay * 3 / 4)
					if got, _ := w.View().Etcd.Status(nil); got.Versions != want {
						t.Errorf("got %+v, want %d versions", got, want)
					}
				}
			})
		})
	}
}
