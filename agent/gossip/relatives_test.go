package gossip

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// lineage parses a string of the form "CLUSTER<PREDECESSOR" into those two tags.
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

func TestComparisonNamesOnlyAServerWithoutClients(t *testing.T) {
	for clients, want := range map[[2]int]string{{0, 2}: "server a stands", {2, 0}: "server b stands", {0, 0}: "find out", {1, 9}: "find out"} {
		if got := compareClients("a", clients[0], "b", clients[1]); !strings.HasPrefix(got, want) {
			t.Errorf("%v: got %q, want %q", clients, got, want)
		}
	}
}

// history returns the tags of a server whose cluster was recovered from predecessor at the Unix
// time at. With a nil predecessor, the cluster was never recovered.
func history(at int, predecessor map[string]string) map[string]string {
	return map[string]string{"role": RoleServer, ClusterTag: fmt.Sprintf("00000000%08x0123456789abcdef", at), PredecessorTag: predecessor[ClusterTag]}
}

func TestClientNeverReturnsToAnEarlierHistory(t *testing.T) {
	first := history(999, nil)
	second := history(100, first)
	third := history(200, second)
	of08 := lineage(strings.Repeat("8", 32) + "<" + first[ClusterTag])
	unrelated := lineage(strings.Repeat("f", 32))
	of08["role"], unrelated["role"] = RoleServer, RoleServer
	for name, c := range map[string]struct {
		home, other    map[string]string
		atFirst, later bool
	}{
		"its own":                   {home: second, other: second},
		"an unrelated one":          {home: second, other: unrelated},
		"the predecessor":           {second, first, true, true},
		"an earlier ancestor":       {third, first, true, true},
		"an abandoned attempt":      {history(150, first), second, true, true},
		"the successor":             {second, third, true, false},
		"a successor, slow clock":   {third, history(50, third), true, false},
		"a predecessor, fast clock": {history(50, third), third, true, true},
		"the predecessor of 0.8":    {of08, first, true, true},
		"a successor of 0.8":        {first, of08, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			client := &identity{started: time.Now()}
			client.setHome(c.home)
			atFirst := client.avoids(c.other)
			if time.Sleep(24 * time.Hour); atFirst != c.atFirst || client.avoids(c.other) != c.later {
				t.Errorf("%s: avoided at first: %t, later: %t", name, atFirst, client.avoids(c.other))
			}
		})
	}
}

func TestFormerTagDropsNoClientOfARecoveredCluster(t *testing.T) {
	for tag, stays := range map[string]bool{"a": true, "x": false} {
		p, err := Open(Config{Self: Member{Name: "s", ID: "s", Tags: lineage("b<a")}, Datacenter: "dc1", Bind: netip.MustParseAddrPort("127.0.0.1:0"), Logger: slog.New(slog.DiscardHandler), Event: func(byte, uint64, []byte) {}})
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
