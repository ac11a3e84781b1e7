package config

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

// A released key must still be accepted, and must still have an effect if it had one.
func TestReleasedKeys(t *testing.T) {
	var accepted, working []string
	for _, k := range keys {
		if k.Support != Removed {
			accepted = append(accepted, k.Path)
		}
		if k.Support == Works {
			working = append(working, k.Path)
		}
	}
	fieldtest.Released(t, "../..", "key", accepted)
	fieldtest.Released(t, "../..", "working-key", working)
}
