package clustercmd

import (
	"testing"

	"github.com/muster-sd/muster/agent/fieldtest"
)

func TestResponseTypesHaveTheServersFields(t *testing.T) {
	// The embedded type of the Consul client has two fields of Consul Enterprise.
	fieldtest.SameFields[autopilotServer](t, fieldtest.DeclaredFields(t, "../../../../api", "autopilotServer"), "RedundancyZone", "UpgradeVersion")
}
