package state

import "testing"

func TestRecovering(t *testing.T) {
	for name, commands := range map[string][]any{
		"new":      nil,
		"written":  {webOn("a", "1", "passing"), webOn("a", "2", "passing"), webOn("a", "3", "passing")},
		"restored": {&Restore{NewGeneration: true}, webOn("a", "1", "passing")},
	} {
		const logIndex = 2
		saved := begunCluster(t, 1).run(commands...).View().Portable()
		v := saved.Recovering(logIndex)
		if v.Index != max(saved.Index, logIndex) || v.LogIndex(v.Index) != logIndex {
			t.Errorf("%s: index %d became %d, at log index %d", name, saved.Index, v.Index, v.LogIndex(v.Index))
		}
		if !v.Recovered() || v.Protocol() != ProtocolVersion || v.Cluster() != saved.Cluster() || v.restored != saved.restored {
			t.Errorf("%s: recovered %t, protocol %d, cluster %x, restored at %d", name, v.Recovered(), v.Protocol(), v.Cluster(), v.restored)
		}
		if v.Portable().Hash() != saved.Hash() {
			t.Errorf("%s: the data has changed", name)
		}
	}
}
