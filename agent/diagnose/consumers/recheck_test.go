package consumers

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/health/check"
)

func TestMergeFindings(t *testing.T) {
	for reports, want := range map[string]string{
		`{}`:      "responded map[]",
		`null {}`: "unsupported map[]",
		`{"a":"passed"} {"a":"failed","b":"passed"} {"a":"passed"}`: "responded map[a:failed b:passed]",
	} {
		outcome, all := check.AgentSilent, map[string]check.Finding{}
		for findings := range strings.FieldsSeq(reports) {
			var r report
			if err := json.Unmarshal([]byte(findings), &r.Findings); err != nil {
				t.Fatal(err)
			}
			outcome = mergeFindings(all, outcome, &r)
		}
		if got := fmt.Sprint(outcome, " ", all); got != want {
			t.Errorf("%s: got %s, want %s", reports, got, want)
		}
	}
}

func TestLargestRecheckFitsAPacket(t *testing.T) {
	id := strings.Repeat("x", 36) // a UUID
	empty, _ := json.Marshal(recheck{})
	payload, err := json.Marshal(question{Server: id, To: id, Nonce: id[:26], Service: []byte{0}, Recheck: &recheck{ID: strings.Repeat("x", maxRecheckBytes-len(empty))}})
	if err != nil || len(payload) > gossip.MaxEvent {
		t.Errorf("got %d bytes, %v", len(payload), err)
	}
}

func TestHideUnsynced(t *testing.T) {
	for found, blocks := range map[check.Finding]bool{check.Passed: false, check.Unverifiable: false, check.Warned: true, check.Failed: true, check.Pending: true} {
		got, want := map[string]check.Finding{"known": check.Failed, "new": found}, map[string]check.Finding{"known": check.Failed}
		if blocks {
			want["(hidden)"] = check.Pending
		}
		if hideUnsynced(got, func(id string) bool { return id == "known" }); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", found, got, want)
		}
	}
}
