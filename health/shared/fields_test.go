package shared

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
)

// Equal must compare every field. Otherwise a registration that changes only an ignored field would
// have no effect.
func TestDefinitionEqualIsComplete(t *testing.T) {
	fieldtest.OneWay(t, func(d Definition) bool { return d.Equal(&Definition{}) })
}
