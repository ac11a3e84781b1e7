package gossip

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIsolated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		servers, asked int
		cut            []int
		want           bool
	}{
		"a healthy client":        {3, 4, nil, false},
		"a single server":         {1, 0, nil, false},
		"another client is cut":   {3, 4, []int{5}, false},
		"one of three servers is": {3, 4, []int{0}, false},
		"two of three are":        {3, 4, []int{0, 1}, true},
		"one of two is":           {2, 4, []int{0}, true},
		"the client is":           {3, 4, []int{4}, true},
		"the server is":           {3, 0, []int{0}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			opened := 0
			v, hosts := newVirtualPool(t, 6, func(cfg *Config) {
				if opened++; opened <= c.servers {
					cfg.Self.Tags["role"] = RoleServer
				}
			})
			untilLive(t, len(hosts), hosts...)
			time.Sleep(time.Minute)
			for _, i := range c.cut {
				v.Isolate(hosts[i].self.name)
			}
			for _, after := range []time.Duration{0, 2 * time.Minute} {
				time.Sleep(after)
				if got := hosts[c.asked].Isolated(t.Context()); got != c.want {
					t.Errorf("%s, after %v: got %t", name, after, got)
				}
			}
		})
	}
}

// Isolated stays true for a while after the link returns. Pings succeed at once then, but
// connections take longer to recover.
func TestIsolationOutlastsTheCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 3)
		untilLive(t, len(hosts), hosts...)
		v.Isolate(hosts[2].self.name)
		time.Sleep(3 * time.Second)
		v.Reconnect(hosts[2].self.name)
		atOnce := hosts[2].Isolated(t.Context())
		time.Sleep(time.Minute)
		if later := hosts[2].Isolated(t.Context()); !atOnce || later {
			t.Errorf("got %t, and then %t", atOnce, later)
		}
	})
}
