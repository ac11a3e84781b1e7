package doctor

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/internal/incident"
)

func TestRewordingChangesNoDiagnosis(t *testing.T) {
	for _, words := range []string{"in other words", "two nodes have the ID", "Rate limit exceeded", "certificate has expired"} {
		var in Incidents
		log := in.Attach(slog.New(slog.DiscardHandler))
		log.Warn(words, incident.Compaction.Attr())
		log.Warn(words, "address", "192.0.2.1:8301", "reason", incident.SameName.Mark(errors.New(words)), incident.Refusal.Attr())
		log.Warn(words, "from", "192.0.2.2:1", incident.OutsideCIDRs.Attr())
		log.Warn(words, "error", errors.Join(incident.Unresolved.Mark(errors.New(words)), fmt.Errorf("a: %w", incident.OtherKey.Mark(errors.New(words)))), incident.Join.Attr())
		log.Debug(words, incident.Watch.Attr())

		faults, refusals, join := in.recent()
		f := new(findings)
		f.checkReport(Report{Node: "a", Faults: faults, JoinError: join.text, JoinFault: join.cause})
		f.checkRefusals(nil, refusals)
		var got []string
		for _, finding := range f.diagnosis().Findings {
			got = append(got, finding.Fix)
		}
		if want := []string{sameName.fix, outsideCIDRs.fix, otherKey.fix, kinds["compaction"].fix}; !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", words, got, want)
		}
	}
}

func TestLastingFaultIsReportedExactlyWhileItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in Incidents
		log := in.Attach(slog.New(slog.DiscardHandler)) // the log level must not matter
		expect := func(want ...Fault) {
			t.Helper()
			if got, _, _ := in.recent(); !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		log.Info("works", incident.Replication.Ends("a"))
		expect()
		log.Warn("fails", "error", "first", incident.Replication.Begins("a"))
		time.Sleep(time.Hour)
		expect(Fault{Kind: "replication", Detail: "for 1h0m0s, error=first"})
		log.Warn("fails", "error", "second", incident.Replication.Begins("a"))
		log.Info("works", incident.Replication.Ends("b"))
		expect(Fault{Kind: "replication", Detail: "for 1h0m0s, error=second"})
		log.Info("works", incident.Replication.Ends("a"))
		expect()
	})
}

func TestJoinErrorsOfOlderAgentsAreRecognizedByText(t *testing.T) {
	for _, kind := range []incident.Kind{"", "of a newer agent"} {
		if got := joinCause(kind, "the agents use different gossip keys"); got != otherKey {
			t.Errorf("%q: got %q", kind, got.text)
		}
	}
}

func TestKindsAreNotPrinted(t *testing.T) {
	for _, json := range []bool{false, true} {
		var out strings.Builder
		logging.New(&out, slog.LevelInfo, json).Warn("a", incident.Watch.Attr(), incident.Watch.Begins("watch"))
		if text := out.String(); strings.Contains(text, "incident") || strings.Contains(text, "watch") || strings.Contains(text, "a:") {
			t.Errorf("got %s", text)
		}
	}
}

func TestEveryIncidentIsKnown(t *testing.T) {
	source, err := os.ReadFile("../../../internal/incident/incident.go")
	must(t, err)
	for _, match := range regexp.MustCompile(`Kind = "(.+?)"`).FindAllStringSubmatch(string(source), -1) {
		kind := incident.Kind(match[1])
		_, isFault := kinds[match[1]]
		if !isFault && !isJoinFault(kind) && dialFaultOf(kind.Mark(os.ErrClosed)) == "" &&
			!slices.Contains([]incident.Kind{incident.Join, incident.Refusal, incident.Elected, incident.Probed}, kind) {
			t.Errorf("the doctor ignores the kind %s", kind)
		}
	}
}
