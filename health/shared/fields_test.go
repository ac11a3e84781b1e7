package shared

import (
	"testing"

	"github.com/muster-sd/muster/agent/fieldtest"
)

// A registration that changes only a field that Equal ignores would have no effect.
func TestDefinitionEqualIsComplete(t *testing.T) {
	fieldtest.OneWay(t, func(d Definition) bool { return d.Equal(&Definition{}) })
}
