package storage

import (
	"fmt"
	"sync"
	"time"
)

// spaceMeter measures the free space of a file system, but does not wait long for a file system
// that hangs. A leader measures the free space before it appends a command, and only the append is
// watched for hangs. If commands waited for the measurement indefinitely, the leader would never
// notice the hang, and would keep its leadership although no write can succeed.
type spaceMeter struct {
	diskSpace func(dir string) (Space, error)

	mu      sync.Mutex
	running *measurement // nil while no call of diskSpace is in progress
}

// measurement is one call of [spaceMeter.diskSpace].
type measurement struct {
	deadline time.Time
	done     chan struct{} // closed after space and err are set
	space    Space
	err      error
}

// measure returns the size and free space of the file system that contains dir, which must be the
// same in all calls. Concurrent callers share one measurement, so a hang blocks only one thread.
// Once that measurement has taken spaceTimeout, measure fails immediately until it has ended.
func (m *spaceMeter) measure(dir string) (Space, error) {
	current := m.startOrJoin(dir)
	timer := time.NewTimer(time.Until(current.deadline))
	defer timer.Stop()
	select {
	case <-current.done:
		return current.space, current.err
	case <-timer.C:
		return Space{}, fmt.Errorf("the file system of %s has not reported its free space within %v", dir, spaceTimeout)
	}
}

// startOrJoin returns the measurement that is in progress, and starts one if there is none.
func (m *spaceMeter) startOrJoin(dir string) *measurement {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		m.running = &measurement{deadline: time.Now().Add(spaceTimeout), done: make(chan struct{})}
		go m.run(m.running, dir)
	}
	return m.running
}

func (m *spaceMeter) run(current *measurement, dir string) {
	current.space, current.err = m.diskSpace(dir)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = nil
	close(current.done)
}
