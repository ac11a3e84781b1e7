package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEtcdCheckerRejectsBadHistories(t *testing.T) {
	log := []etcdEvent{{2, "a", "x"}, {2, "b", "x"}, {3, "a", "y"}, {3, "b", ""}, {4, "leased", "z"}, {5, "leased", ""}}
	for _, c := range []struct {
		name, want string
		change     func(*etcdHistory)
	}{
		{"valid", "<nil>", func(*etcdHistory) {}},
		{"concurrent read", "<nil>", func(h *etcdHistory) { h.txns[2] = etcdTxn{sent: 3, returned: 6, revision: 2, read: log[:2]} }},
		{"stale read", "stale result", func(h *etcdHistory) { h.txns[2].revision, h.txns[2].read = 2, log[:2] }},
		{"read before the write", "stale result", func(h *etcdHistory) { h.txns[2].sent, h.txns[2].returned = 1, 2 }},
		{"torn read", "wrong read", func(h *etcdHistory) { h.txns[2].read = []etcdEvent{log[2], log[1]} }},
		{"past read of the present", "wrong read", func(h *etcdHistory) { h.txns[2].readAt = 2 }},
		{"lost update", "wrong branch", func(h *etcdHistory) { h.txns[1].guard.revision = 0 }},
		{"lost write", "lost revision", func(h *etcdHistory) { h.log = log[:2] }},
		{"partial write", "wrong write", func(h *etcdHistory) { h.log = log[1:] }},
		{"refused write applied", "writes without a cause", func(h *etcdHistory) { h.txns[1].wrote = false }},
		{"retried write", "repeated write", func(h *etcdHistory) { h.log = append(h.log, etcdEvent{6, "leased", "z"}) }},
		{"skipped revision", "broken sequence", func(h *etcdHistory) { h.log = slices.Delete(h.log, 2, 4) }},
		{"missed event", "wrong watch", func(h *etcdHistory) { h.batches[0].events = log[1:] }},
		{"repeated event", "wrong watch", func(h *etcdHistory) { h.batches[0].from = 3 }},
		{"reordered events", "wrong watch", func(h *etcdHistory) { slices.Reverse(h.batches[0].events) }},
		{"premature progress", "wrong watch", func(h *etcdHistory) { h.batches[0].events = nil }},
		{"receding progress", "wrong watch", func(h *etcdHistory) { h.batches[0] = etcdBatch{from: 5, through: 3} }},
		{"early expiry", "early expiry", func(h *etcdHistory) { h.leases["leased"] = 21 }},
	} {
		h := etcdHistory{
			log: slices.Clone(log),
			txns: []etcdTxn{
				{puts: []string{"a", "b"}, value: "x", sent: 1, returned: 2, revision: 2, wrote: true, read: log[:2]},
				{guard: log[0], puts: []string{"a"}, value: "y", delete: "b", sent: 3, returned: 4, revision: 3, wrote: true, read: log[2:3]},
				{sent: 5, returned: 6, revision: 3, read: log[2:3]},
				{puts: []string{"leased"}, value: "z", sent: 7},
				{puts: []string{"a"}, value: "dropped", sent: 8},
			},
			batches: []etcdBatch{{from: 1, through: 5, events: slices.Clone(log), received: 20}},
			leases:  map[string]time.Duration{"leased": 20},
		}
		c.change(&h)
		if got := fmt.Sprint(h.check()); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
