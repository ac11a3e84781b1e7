package peer

import (
	"testing"

	"github.com/muster-sd/muster/agent/internal/method"
)

func TestReleasedNumbers(t *testing.T) {
	for number, m := range map[byte]method.Method{
		Committed: method.Committed, Stats: method.Stats, Admit: method.Admit, Keepalive: method.Keepalive, Operate: method.OperatorChange,
		Save: method.Save, Upload: method.Upload, Restore: method.Restore, State: method.State, Status: method.Status,
		Bootstrap: method.Bootstrap, Relay: method.Relay, Probe: method.Probe, FireEvent: method.FireEvent,
		Datacenters: method.Datacenters, Coordinates: method.Coordinates, Keyring: method.Keyring,
	} {
		if m.Number != number {
			t.Errorf("the released RPC %#x has the number %#x", number, m.Number)
		}
	}
}
