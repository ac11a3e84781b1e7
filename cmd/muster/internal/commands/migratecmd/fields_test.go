package migratecmd

import (
	"bytes"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
)

func TestMigratedServiceIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(s catalog.Service) catalog.Service {
		written := newConsulRegistration(&health.Register{Service: &s})
		return *viaJSON[catalog.Service](t, viaJSON[consulService](t, written.Service).row(s.Node))
	}, "Proxy") // mesh instances are not migrated
}

func TestMigratedCheckIsComplete(t *testing.T) {
	fieldtest.RoundTrip(t, func(c health.Check) health.Check {
		written := newConsulRegistration(&health.Register{Checks: []health.Check{c}})
		return *viaJSON[health.Check](t, viaJSON[consulCheck](t, written.Checks[0]).row())
	}, "Node") // that of the registration applies
}

// viaJSON encodes a value and decodes it as a T.
func viaJSON[T any](t *testing.T, value any) *T {
	t.Helper()
	var decoded T
	text, err := migration.Marshal(value)
	if err == nil {
		err = decode(bytes.NewReader(text), &decoded)
	}
	if err != nil {
		t.Fatalf("cannot convert %s to %T: %v", text, decoded, err)
	}
	return &decoded
}
