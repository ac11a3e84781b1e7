package gossip

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/version"
)

func TestOnlyThePreviousReleaseMayJoin(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		self := open(t, 0, server)
		for i, c := range []struct{ release, named string }{
			{version.Previous, ""}, {"0.100.0", ""}, {"1.0.0-rc1", ""}, {"0.16.9", "0.16.9"}, {"0.9.0", "0.9.0"}, {"", "0.3 or earlier"},
		} {
			other := open(t, i+1)
			// An agent cannot announce a release that it would reject itself, so bypass that check.
			own, _ := other.self.buildMeta(map[string]string{version.Tag: c.release})
			other.self.published.Store(own)
			if err := other.list.Load().UpdateNode(0); err != nil {
				t.Fatal(err)
			}
			_, err := self.Join(t.Context(), []string{other.Addr().String()})
			if c.named == "" && err == nil {
				continue
			}
			if m, _ := self.find(other.name); m.Status != Failed || m.CheckRelease() == nil || c.named == "" || !incident.OldRelease.In(err) {
				t.Fatalf("a join of release %q returns %v, and its status is %v", c.release, err, m.Status)
			}
			for _, want := range []string{"runs Muster " + c.named, "upgrade all agents to " + version.Previous + " first", "stop all agents"} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("the error %q lacks %q", err, want)
				}
			}
		}
	})
}
