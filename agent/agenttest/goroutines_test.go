package agenttest

import "testing"

func TestLabelFindsOnlyRunningGoroutines(t *testing.T) {
	started, release := make(chan struct{}), make(chan struct{})
	label := inLabelled(func() {
		go func() { <-release }()
		close(started)
	})
	<-started
	if left, err := anyLabelled(label); !left || err != nil {
		t.Errorf("a running goroutine was not found: %v", err)
	}
	awaitGoroutines(t, inLabelled(func() {}))
	close(release)
	awaitGoroutines(t, label)
}
