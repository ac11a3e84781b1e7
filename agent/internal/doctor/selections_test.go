package doctor

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/consumer"
)

func selecting(text string) consumer.Lookup {
	return consumer.Lookup{Service: "db", Selection: &consumer.Selection{Text: text}}
}

func TestSelectionsAreMissedWhileClientsUseThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all selections
		l := selecting("primary")
		poll := func(l consumer.Lookup, empty bool) { all.record(l, consumer.Version{}, empty, lookupGrace) }
		expect := func(when string, want int) {
			t.Helper()
			if got := all.faults(); len(got) != want || len(all.byKey) > maxSelections {
				t.Fatalf("%s: got %v of %d selections, want %d", when, got, len(all.byKey), want)
			}
		}
		flood := func() {
			for i := range 20 * maxSelections {
				poll(selecting(strconv.Itoa(i)), false)
			}
		}
		denied := l
		denied.Token = "other"
		poll(l, false)
		poll(denied, true)
		time.Sleep(lookupGrace)
		poll(denied, true)
		expect("after another token's empty results", 0)

		poll(l, true)
		poll(l, true)
		flood()
		expect("within the grace period", 0)
		time.Sleep(lookupGrace)
		poll(l, true)
		time.Sleep(missWindow - time.Second)
		flood()
		expect("after the grace period", 1)
		time.Sleep(time.Second)
		expect("after the clients have stopped", 0)

		poll(l, false)
		done := all.watch(l)
		flood()
		time.Sleep(watchGrace)
		expect("with a watch that has a match", 0)
		poll(l, true)
		expect("with a watch that has just lost it", 0)
		time.Sleep(watchGrace)
		expect("with a watch that stays open", 1)
		done()
		expect("after the watch", 0)
	})
}

func TestSelectionsIgnoreRepeatedAndLateResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all selections
		l := selecting("primary")
		for i, step := range []struct {
			pause time.Duration
			index uint64
			want  bool
		}{{0, 1, true}, {0, 1, false}, {0, 2, true}, {0, 1, false}, {selectionInterval, 1, true}, {0, 0, true}} {
			time.Sleep(step.pause)
			evaluated := false
			l.Selection.Matches = func() bool { evaluated = true; return false }
			if all.record(l, consumer.Version{Index: step.index}, false, lookupGrace); evaluated != step.want {
				t.Errorf("step %d: evaluated is %v", i, evaluated)
			}
		}
	})
}

func TestSelectionsWithoutAMatchDisplaceNone(t *testing.T) {
	var all selections
	all.record(selecting("primary"), consumer.Version{}, false, 0)
	for i := range 20 * maxSelections {
		l := selecting(strconv.Itoa(i))
		l.Selection.Matches = func() bool { return false }
		all.record(l, consumer.Version{}, false, 0)
	}
	all.record(selecting("new"), consumer.Version{}, true, 0)
	if all.byKey[selectionKey(selecting("primary"))] == nil || len(all.byKey) != maxSelections {
		t.Errorf("got %d selections, want %d with the one that matches", len(all.byKey), maxSelections)
	}
	if all.record(selecting("new"), consumer.Version{}, false, 0); all.byKey[selectionKey(selecting("new"))] == nil {
		t.Error("a full table has refused a selection that matches")
	}
}

func TestSelectionsAreHiddenOnlyByAShownFinding(t *testing.T) {
	if got := mostUrgent(slices.Repeat([]Fault{{Kind: kindSelectionEmpty.code}}, maxPerKind+1)); len(got) <= maxPerKind {
		t.Errorf("a report has only %d empty selections", len(got))
	}
	for skipped, want := range map[string]int{kindFewServers.code: 2, kindTagMissing.code: 3} {
		f := findings{accepted: []string{skipped}, found: []api.Finding{
			{Kind: kindTagMissing.code, Service: "db"}, {Kind: kindSelectionEmpty.code, Service: "DB"}, {Kind: kindSelectionEmpty.code, Service: "web"},
		}}
		if f.dropExplainedSelections(); len(f.found) != want {
			t.Errorf("with -skip=%s: got %v, want %d findings", skipped, f.found, want)
		}
	}
}

func TestSelectionsFollowOnlyResults(t *testing.T) {
	var unknown consumer.Version
	r, l := selectionRecorder{noRecorder{}, new(selections)}, selecting("primary")
	expect := func(after string, count int, matches bool) {
		t.Helper()
		if s := r.selections.byKey[selectionKey(l)]; len(r.selections.byKey) != count || s != nil && s.matches != matches {
			t.Fatalf("after %s: got %+v among %d selections", after, s, len(r.selections.byKey))
		}
	}
	plain, long, denied := l, l, l
	plain.Selection, long.Service, denied.Denied = nil, strings.Repeat("x", maxTextBytes+1), true
	for _, ignored := range []consumer.Lookup{plain, long} {
		r.Served(ignored, unknown, false, 0)
		r.Blocked(ignored, 1, nil)(unknown, false)
	}
	r.Served(denied, unknown, false, 0)
	r.Served(l, unknown, true, 0)
	expect("lookups that do not count", 0, false)
	r.Blocked(l, 1, nil)(unknown, false)
	r.Served(selecting("other"), unknown, false, 0)
	expect("a result with held instances", 2, true)
	r.Blocked(l, 1, nil)(unknown, true)
	expect("a failed query", 2, true)
	r.Blocked(l, 1, nil)(consumer.Version{Index: 2}, true)
	expect("an empty result", 2, false)
}
