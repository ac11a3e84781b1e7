package gossip

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/muster-sd/muster/internal/incident"
)

func TestJoinErrorsKeepTheirKindThroughMemberlist(t *testing.T) {
	var j joiner
	for i := range maxRefusedMerges + 1 {
		j.merges.add(incident.OtherDatacenter.Mark(fmt.Errorf("any words (%d)", i)))
	}
	for text, want := range map[string]incident.Kind{
		"any words (1)": incident.OtherDatacenter, "any words (0)": "", undecipherable: incident.OtherKey, "EOF": "", "connection refused": "",
	} {
		if got := incident.Of(j.joinError(netip.AddrPort{}, errors.New(text))); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
