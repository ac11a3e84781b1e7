package snapshots

import (
	"slices"
	"sync"
	"time"
)

// history holds the times of the latest snapshots that were saved through this agent.
type history struct {
	mu    sync.Mutex
	times []time.Time
}

func (h *history) add() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.times = append(h.times[max(len(h.times)+1-keptSaves, 0):], time.Now())
}

// Saves returns when the latest snapshots of this datacenter were saved through this agent, oldest first.
func (a *Manager) Saves() []time.Time {
	a.saves.mu.Lock()
	defer a.saves.mu.Unlock()
	return slices.Clone(a.saves.times)
}
