package gossip

import (
	"testing"
	"time"
)

func TestSlowerFailureDetectionAppliesToCrashes(t *testing.T) {
	for name, c := range map[string]struct {
		configured Timing
		want       time.Duration
	}{
		"the default":          {Timing{}, time.Second},
		"a longer suspicion":   {Timing{SuspicionMult: 30}, 27 * time.Second},
		"less frequent probes": {Timing{ProbeInterval: 5 * time.Second}, 17 * time.Second},
		"a shorter suspicion":  {Timing{SuspicionMult: 1}, time.Second},
		"an explicit grace":    {Timing{SuspicionMult: 30, RefusalGrace: 2 * time.Second}, 2 * time.Second},
	} {
		if got := c.configured.withDefaults().RefusalGrace; got != c.want {
			t.Errorf("%s: a crashed agent gets %s, want %s", name, got, c.want)
		}
	}
}
