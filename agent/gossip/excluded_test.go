package gossip

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestExcludedServer(t *testing.T) {
	t.Parallel()
	for _, apart := range []time.Duration{0, time.Second, 2 * blockDuration} {
		t.Run(apart.String(), func(t *testing.T) {
			inVirtualTime(t, func(t testing.TB) {
				nodes := cluster(t, 2, 1)
				s, client := nodes[0], nodes[1]
				client.Exclude("another node", s.Addr())
				client.waitAll(0, Alive, s)
				client.Exclude(s.Self().ID, s.Addr())
				isListed := func() bool { return len(client.Servers()) > 0 }
				client.never(apart, "the excluded server is a member", isListed)
				_, _ = s.Join(t.Context(), []string{client.Addr().String()})
				_, err := client.Join(t.Context(), []string{s.Addr().String()})
				if err == nil || !strings.Contains(err.Error(), errExcluded.Error()) || isListed() {
					t.Errorf("a join of the excluded server returns %v", err)
				}

				client.Readmit(s.Addr())
				client.join(s)
				for _, n := range nodes {
					n.wait(time.Minute, "the pool is whole", func() bool { return n.onlySees(nodes) })
				}
			})
		})
	}
}

// The excluded copy of a server keeps running, but must not keep its name from the real server.
func TestExcludedServerReleasesItsName(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 2, 1)
		outdated, client := nodes[0], nodes[1]
		settleCluster(t, client, strings.Repeat("a", 32))
		client.Exclude(outdated.Self().ID, outdated.Addr())
		settleCluster(t, client, "")
		moved := open(t, 0, server)
		client.wait(time.Minute, "the real server is a member", func() bool {
			_, err := client.Join(t.Context(), []string{moved.Addr().String()})
			m, _ := client.find(moved.name)
			return !errors.Is(err, errForeign) && m.Status == Alive && m.AddrPort() == moved.Addr()
		})
	})
}
