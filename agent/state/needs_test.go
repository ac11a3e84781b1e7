package state

import (
	"slices"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// A restore must not give a released server a row that it cannot read.
func TestRowsDeclareTheirVersion(t *testing.T) {
	first := []byte{1, 16, 17, 18, 48, 49, 50, 64, 65}
	released := map[int][]byte{2: first, 5: append(first, 19, 51, 80, 81, 82, 83, 84, 85, 96, 97, 112, 113)}
	for version, kinds := range released {
		for _, r := range schema.rows.all {
			if known := slices.Contains(kinds, r.kind); known != (r.need.Version <= version) || r.need.Version > ProtocolVersion {
				t.Errorf("row %s has since: %d; known to the release with version %d: %t", r.name, r.need.Version, version, known)
			}
		}
	}
}

func TestMinProtocol(t *testing.T) {
	for _, test := range []struct {
		row     any
		version int
		cause   string
	}{
		{&kv.Entry{Key: "a"}, ReleasedVersion, ""},
		{&kv.Entry{Key: "a", Life: 1}, 4, "KV"},
		{&acl.Mark{Name: "tokens"}, 3, "ACLMark"},
		{&acl.Mark{Name: "source/01"}, 6, "ACL replication"},
		{&health.Drain{}, 11, "Drain"},
		{&health.TrafficPolicy{}, 6, "TrafficPolicy"},
		{&health.TrafficPolicy{WeightMeta: "weight"}, 10, "TrafficPolicy"},
		{&bridge.Bridge{}, 6, "Bridge"},
	} {
		tx := newView().begin(newRowEncoder(), 1, 1)
		tx.open(rowSpecOf(test.row).table).Load(nil, test.row)
		if version, cause := tx.commit().MinProtocol(); version != test.version || cause != test.cause {
			t.Errorf("%+v: got %d for %q, want %d for %q", test.row, version, cause, test.version, test.cause)
		}
	}
}
