package doctor

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
)

func TestRefusalReplacesItsEffects(t *testing.T) {
	refusers := []witness.Refuser{{Name: "app", Refusal: witness.Refusal{
		Agent: netip.MustParseAddrPort("[fe80::1%;reboot]:8301"), Reason: witness.Rehearsal, Remaining: time.Minute,
	}}}
	f := &findings{examiner: "s1"}
	f.add(apitype.Finding{Kind: kindCannotJoin.code, Node: "app"})
	f.add(apitype.Finding{Kind: kindCannotJoin.code, Node: "other"})
	f.noteAgent(checkLog, "s1", "UDP probes failed")
	f.checkRefusers(refusers)
	d := f.diagnosis()
	if len(d.Findings) != 2 || d.Findings[1].Node != "other" || len(d.Notes) != 0 {
		t.Fatalf("the diagnosis is %+v", d)
	}
	if got := d.Findings[0]; got.Command != "muster join [fe80::1]:8301" || got.RunOn != "s1" ||
		!strings.Contains(got.Summary, "for another 1m0s") || !strings.HasSuffix(got.Summary, "as in a rehearsal: app.") {
		t.Errorf("the finding is %+v", got)
	}
	if got := withoutRefusers([]gossip.Member{{Name: "app"}, {Name: "other"}}, refusers); len(got) != 1 || got[0].Name != "other" {
		t.Errorf("the remaining members are %v", got)
	}
}
