package membership

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

func TestLargePoolAwaitsFailedServer(t *testing.T) {
	for _, c := range []struct {
		status gossip.Status
		age    time.Duration
		size   int
		want   bool
	}{{gossip.Failed, 0, 300, true}, {gossip.Failed, serverGrace, 300, false}, {gossip.Failed, 0, 5, false}, {gossip.Left, 0, 300, false}} {
		if withinServerGrace(&gossip.Member{Status: c.status, Since: time.Now().Add(-c.age)}, c.size) != c.want {
			t.Errorf("wrong result for %+v", c)
		}
	}
}
