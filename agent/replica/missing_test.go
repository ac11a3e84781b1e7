package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A blocking query for data that does not exist is not woken by unrelated writes. It returns when
// its data is created.
func TestNobodyIsWokenForWhatIsNotThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLeader(t)
		write := func(name string) {
			set(t, b, name+"/key", "1")
			r := &health.Register{
				Node: catalog.Node{Name: name, Address: "10.0.0.1"}, Service: &catalog.Service{ID: name, Name: name}}
			if _, err := apply(t.Context(), b, r); err != nil {
				t.Fatal(err)
			}
		}
		write("there")
		queries := []any{&kv.Get{Key: "wanted/key"}, &kv.List{Prefix: "wanted/"}, &kv.Keys{Prefix: "wanted/", Separator: "/"},
			&catalog.NodeQuery{Name: "wanted"}, &catalog.NodeServices{Node: "wanted"}, &catalog.Instances{Service: "wanted"},
			&health.ServiceQuery{Service: "wanted"}}
		answers := make(chan error, len(queries))
		for _, q := range queries {
			_, meta, err := b.Read(t.Context(), mvcc.ReadOptions{}, q)
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				_, next, err := b.Read(t.Context(), mvcc.ReadOptions{Index: meta.Index, Wait: time.Hour}, q)
				if err == nil && next.Index <= meta.Index {
					err = fmt.Errorf("%T was answered at index %d, as before", q, next.Index)
				}
				answers <- err
			}()
		}
		synctest.Wait()
		for i := range 50 {
			write(fmt.Sprintf("want%d", i))
		}
		synctest.Wait()
		if woken := b.Woken(); woken != 0 || len(answers) != 0 {
			t.Errorf("%d readers were woken and %d answered by what others wrote", woken, len(answers))
		}
		write("wanted")
		for range queries {
			if err := <-answers; err != nil {
				t.Error(err)
			}
		}
	})
}
