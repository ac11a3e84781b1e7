package state

import (
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

func TestRowsDeclareTheirVersion(t *testing.T) {
	for _, r := range schema.rows.all {
		if r.need.Version > ProtocolVersion {
			t.Errorf("row %s has since: %d; raise ProtocolVersion from %d", r.name, r.need.Version, ProtocolVersion)
		}
	}
}

func TestMinProtocol(t *testing.T) {
	for _, test := range []struct {
		row     any
		version int
		cause   string
	}{
		{&kv.Entry{Key: "a"}, FirstVersion, ""},
		{&acl.LastModified{Name: "tokens"}, 3, "ACLMark"},
		{&acl.LastModified{Name: "source/01"}, 6, "ACL replication"},
		{&health.Drain{}, 11, "Drain"},
		{&health.TrafficPolicy{}, 6, "TrafficPolicy"},
		{&bridge.Bridge{}, 6, "Bridge"},
	} {
		tx := newView().begin(newRowEncoder(), 1, 1)
		tx.open(rowSpecOf(test.row).table).Load(nil, test.row)
		if version, cause := tx.commit().MinProtocol(); version != test.version || cause != test.cause {
			t.Errorf("%+v: got %d for %q, want %d for %q", test.row, version, cause, test.version, test.cause)
		}
	}
}
