package leader

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

// A follower that rejects the leader's entries must count as stuck, although it reports no trouble
// and has applied its whole log.
func TestServerThatAcknowledgesNothingIsStuck(t *testing.T) {
	d := &Deps{
		Autopilot: new(Autopilot), Logger: slog.New(slog.DiscardHandler),
		Self:         func() catalog.Node { return catalog.Node{ID: "leader"} },
		Acknowledged: func() map[string]uint64 { return map[string]uint64{"stuck": 5, "current": 6} },
	}
	stats := map[string]ServerStats{"leader": {LastIndex: 6}, "stuck": {LastIndex: 6}, "current": {LastIndex: 6}}
	if first := d.findStuck(stats); first["stuck"] != "" {
		t.Errorf("before it had a round's time: %q", first)
	}
	if got := d.findStuck(stats); !strings.Contains(got["stuck"], "no entry after 5") || got["current"] != "" || got["leader"] != "" {
		t.Errorf("got %q", got)
	}
}
