package gossip

import (
	"testing"
	"time"
)

// If a server of an earlier release suspects a live member, it gets a reply that clears the
// suspicion.
func TestMessagesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		kind byte
		to   int
	}{
		{"another member vouches", kindWitnessRequest, 1},
		{"the member vouches for itself", kindWitnessRequest, 2},
		{"the member refutes a report", kindSilent, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			// Without probes and state exchanges, only the reply can clear the report.
			nodes := cluster(t, 3, 1, func(cfg *Config) {
				cfg.Timing.ProbeInterval, cfg.Timing.PushPullInterval = time.Hour, time.Hour
				cfg.Timing.ProbeTimeout, cfg.Timing.ReconnectInterval = maxWait, time.Hour
			})
			for _, n := range nodes {
				_ = n.transport.tcp.Close()
			}
			old := nodes[0]
			old.table.mu.Lock()
			m := old.table.newMessage(kindReport, old.table.records["n2"].key())
			reported := old.table.applyReport(m, time.Now()) && old.table.records["n2"].crashed
			old.table.mu.Unlock()
			if !reported {
				t.Fatal("the report had no effect")
			}
			m.kind = c.kind
			delegate{nodes[c.to].Pool}.NotifyMsg(m.encode())
			old.waitAll(maxWait, Alive, nodes[2])
		})
	}
}
