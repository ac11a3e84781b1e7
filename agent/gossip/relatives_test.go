package gossip

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// lineage returns the tags for "CLUSTER<PREDECESSOR".
func lineage(text string) map[string]string {
	cluster, predecessor, _ := strings.Cut(text, "<")
	return map[string]string{ClusterTag: cluster, PredecessorTag: predecessor}
}

func TestRelatedClusters(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"a", "b<a"}: true, {"b<a", "c<a"}: true,
		{"a", "b"}: false, {"a", ""}: false, {"b<a", "b<a"}: false, {"b<a", "d<c"}: false,
	} {
		if a, b := lineage(pair[0]), lineage(pair[1]); related(a, b) != want || related(b, a) != want {
			t.Errorf("%q: want %t in both directions", pair, want)
		}
	}
}

func TestVerdictNamesOnlyAServerWithoutClients(t *testing.T) {
	for clients, want := range map[[2]int]string{{0, 2}: "server a stands", {2, 0}: "server b stands", {0, 0}: "find out", {1, 9}: "find out"} {
		if got := verdict("a", clients[0], "b", clients[1]); !strings.HasPrefix(got, want) {
			t.Errorf("%v: got %q, want %q", clients, got, want)
		}
	}
}

func TestRivalsAreAvoidedForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := new(identity), &identity{server: true}
		client.setRivals([]string{"a"})
		server.setRivals([]string{"a"})
		if !client.avoids("a") || client.avoids("b") || server.avoids("a") {
			t.Error("only the client agent must avoid a cluster, and only its rival")
		}
		time.Sleep(rivalGrace)
		if client.avoids("a") {
			t.Error("the client agent waits for its own servers forever")
		}
	})
}

func TestFormerTagDropsNoClientOfARecoveredCluster(t *testing.T) {
	for tag, stays := range map[string]bool{"a": true, "x": false} {
		p, err := Open(Config{Self: Member{Name: "s", ID: "s", Tags: lineage("b<a")}, Datacenter: "dc1", Bind: netip.MustParseAddrPort("127.0.0.1:0")})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		c := candidate{name: "c", at: p.Addr(), meta: meta{tags: map[string]string{"id": "c", "role": RoleClient}}}
		p.table.mu.Lock()
		p.table.joined(c.name, c.at, nil, c.meta, time.Now())
		c.meta.tags = lineage(tag)
		if ignored := p.foreign.dropForeign(c); !ignored || (p.table.records["c"] != nil) != stays {
			t.Errorf("tag %s: ignored is %t; want the member to stay: %t", tag, ignored, stays)
		}
		p.table.mu.Unlock()
	}
}
