package consumers

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func expectReaders(t *testing.T, all *Readers, service string, want map[string]time.Duration) {
	t.Helper()
	if got := all.of(service).Readers; !maps.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", service, got, want)
	}
}

func TestReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := NewReaders()
		all.note("follows", "Web", true)
		for agent, service := range map[string]string{"read": "web", "any": ""} {
			all.note(agent, service, true)
			all.note(agent, service, false)
		}
		time.Sleep(time.Minute + time.Second)
		expectReaders(t, all, "web", map[string]time.Duration{"follows": 0, "read": time.Minute, "any": time.Minute})
		expectReaders(t, all, "db", map[string]time.Duration{"any": time.Minute})
		time.Sleep(noteLifetime)
		all.note("follows", "web", true)
		expectReaders(t, all, "web", map[string]time.Duration{"follows": 0})
		if len(all.byAgent) != 1 || all.notes != 1 || all.of("web").Reach != noteLifetime {
			t.Errorf("%d agents and %d notes are left, with a reach of %v", len(all.byAgent), all.notes, all.of("web").Reach)
		}
	})
}

func TestReadersBeyondTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := NewReaders()
		for i := 0; all.notes < maxNotesPerReader; i++ {
			all.note("busy", fmt.Sprint(i), true)
		}
		expectReaders(t, all, "web", nil)
		all.note("busy", "db", true)
		expectReaders(t, all, "web", map[string]time.Duration{"busy": 0})
		all.note("busy", "db", false)
		for i := range maxReaders {
			all.note(fmt.Sprint(i), "db", true)
		}
		time.Sleep(time.Minute + time.Second)
		expectReaders(t, all, "web", map[string]time.Duration{"busy": time.Minute})
		if got := all.of("web").Reach; got != 0 || len(all.byAgent) != maxReaders {
			t.Errorf("got %d agents, and a reach of %v with an unnamed reader", len(all.byAgent), got)
		}
	})
}

// TestMemoryOfReaders verifies that the memory of a server's notes of readers is limited.
func TestMemoryOfReaders(t *testing.T) {
	before, all := liveHeap(), NewReaders()
	for agent := range 10_000 {
		id := fmt.Sprintf("%036d", agent)
		for service := range 50 {
			all.note(id, fmt.Sprint(agent+service), true)
		}
	}
	size := liveHeap() - before
	if t.Logf("%d bytes for %d notes", size, all.notes); size > 10_000_000 {
		t.Error("the limit is 10 MB")
	}
}
