package membership

import (
	"log/slog"
	"testing"
)

// An agent never misses the event that its own cluster's state was replaced, however many such
// events about other clusters it receives.
func TestHeardOfReplacedState(t *testing.T) {
	own, other := [16]byte{1}, [16]byte{2}
	for _, tc := range []struct {
		name   string
		joined *[16]byte
		events [][16]byte
		want   bool
	}{
		{"of its own among many", &own, [][16]byte{19: other, 20: own}, true},
		{"of its own, and others later", &own, [][16]byte{own, other}, true},
		{"of others only", &own, [][16]byte{other, other}, false},
		{"before it knows its cluster", nil, [][16]byte{own}, true},
		{"while its servers are gone", new([16]byte), [][16]byte{own}, true},
	} {
		c := NewCluster("c1", nil, slog.New(slog.DiscardHandler))
		c.joined.Store(tc.joined)
		for _, id := range tc.events {
			c.Hear(eventReplaced, id[:])
		}
		select {
		case <-c.replaced:
			if !tc.want {
				t.Errorf("%s: it compares its registrations", tc.name)
			}
		default:
			if tc.want {
				t.Errorf("%s: it does not compare its registrations", tc.name)
			}
		}
	}
}

// An agent syncs after an event that names its node as lost, or that reports many lost nodes.
func TestHeardOfLostNodes(t *testing.T) {
	for name, want := range map[string]bool{"c1": true, "": true, "c2": false} {
		c := NewCluster("c1", nil, slog.New(slog.DiscardHandler))
		c.Hear(eventForgotten, []byte(name))
		if got := len(c.replaced) == 1; got != want {
			t.Errorf("told of %q, it compares its registrations: %v, want %v", name, got, want)
		}
	}
}
