package zktest

import (
	"strings"
	"testing"
)

// validHistory has a writer that loses a connection with three writes in flight, and a reader that lags.
func validHistory() history {
	return history{
		log: []string{"initial", "a", "b", "c", "d"},
		sessions: [][]operation{{
			{kind: write, outcome: succeeded, sent: 10, answered: 20, value: "a", version: 1, announced: []string{"a"}},
			{kind: conditionalWrite, outcome: succeeded, sent: 30, answered: 40, value: "b", expected: 1, version: 2, announced: []string{"b"}},
			{kind: write, outcome: unknown, sent: 50, value: "c"},
			{kind: write, outcome: unknown, sent: 50, value: "d"},
			{kind: write, outcome: unknown, sent: 50, value: "e"},
			{kind: localRead, outcome: succeeded, connection: 1, sent: 60, answered: 70, value: "d", version: 4},
		}, {
			{kind: localRead, outcome: succeeded, sent: 21, answered: 22, value: "initial"},
			{kind: syncedRead, outcome: succeeded, sent: 41, answered: 42, value: "b", version: 2, fired: true, announced: []string{"a", "b"}},
			{kind: conditionalWrite, outcome: refused, sent: 43, answered: 55, value: "x", expected: 2},
		}},
		tenures: []tenure{{zxid: 9, from: 30, until: 40}, {zxid: 7, from: 10, until: 29}},
	}
}

func TestCheckerRejectsBadHistories(t *testing.T) {
	if err := validHistory().check(); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name, want string
		spoil      func(h *history, writer, reader []operation)
	}{
		{"lost write", "was lost", func(h *history, _, _ []operation) { h.log = h.log[:1] }},
		{"dirty read", "was lost", func(_ *history, w, _ []operation) { w[5].value = "e" }},
		{"repeated write", "twice", func(h *history, _, _ []operation) { h.log = append(h.log, "c") }},
		{"invented write", "never written", func(h *history, _, _ []operation) { h.log = append(h.log, "z") }},
		{"refused but applied", "refused write", func(h *history, _, _ []operation) { h.log = append(h.log, "x") }},
		{"ignored condition", "condition", func(_ *history, w, _ []operation) { w[1].expected = 0 }},
		{"groundless refusal", "not linearizable", func(_ *history, _, r []operation) { r[2].answered = 44 }},
		{"stale read after sync", "not linearizable", func(_ *history, _, r []operation) { r[0].kind = syncedRead }},
		{"writes against real time", "not linearizable", func(_ *history, w, _ []operation) { w[0].sent, w[0].answered = 41, 42 }},
		{"reordered pipeline", "FIFO", func(_ *history, w, _ []operation) { w[2], w[3] = w[3], w[2] }},
		{"gap in a pipeline", "skipped", func(_ *history, w, _ []operation) { w[3], w[4] = w[4], w[3] }},
		{"late write of an old connection", "FIFO", func(h *history, _, _ []operation) { h.log = append(h.log, "e") }},
		{"missed one-shot event", "did not fire", func(_ *history, _, r []operation) { r[1].fired = false }},
		{"event before its watch", "without being set", func(_ *history, _, r []operation) { r[0].fired = true }},
		{"missed event", "out of order", func(_ *history, _, r []operation) { r[1].announced = []string{"b"} }},
		{"repeated event", "out of order", func(_ *history, _, r []operation) { r[2].announced = []string{"b"} }},
		{"event after its data", "missing", func(_ *history, _, r []operation) { r[1].announced, r[2].announced = []string{"a"}, []string{"b"} }},
		{"early expiry", "early", func(h *history, _, _ []operation) { h.tenures[1].until = 31 }},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := validHistory()
			test.spoil(&h, h.sessions[0], h.sessions[1])
			if err := h.check(); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want an error with %q", err, test.want)
			}
		})
	}
}
