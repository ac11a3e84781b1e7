package containers

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/muster-sd/muster/agent/incident"
)

// Problem is a reason why instances may be missing, outdated or not as intended.
type Problem struct {
	// Engine is set if a request to the engine has failed. Otherwise, a container is at fault.
	Engine bool
	Text   string
	// Container is the name of the container that is at fault, if any.
	Container string
}

// The subjects of problems, besides the IDs of containers.
const (
	aboutEngine = "engine"
	aboutLimit  = "limit"
)

// problems holds the current problem of each subject. It is safe for concurrent use.
type problems struct {
	logger *slog.Logger

	mu        sync.Mutex
	bySubject map[string]Problem
}

// set replaces a subject's problem, and logs a new one. A problem without text ends it.
func (all *problems) set(subject string, p Problem) {
	all.mu.Lock()
	defer all.mu.Unlock()
	old := all.bySubject[subject]
	if p.Text == "" {
		delete(all.bySubject, subject)
	} else {
		all.bySubject[subject] = p
	}
	switch {
	case p.Engine && !old.Engine: // the text can differ with each attempt
		all.logger.Warn("cannot read Docker's containers; retrying", "error", p.Text, incident.Probed.Attr(),
			"hint", "if this outlasts a restart of Docker, restart Muster's container, which may have the old socket")
	case !p.Engine && p.Text != "" && p != old:
		all.logger.Warn("cannot apply a container's labels", "error", p.Text, incident.Probed.Attr())
	case !p.Engine && old.Engine && subject == aboutEngine:
		all.logger.Info("Docker is reachable again")
	}
}

// list returns the problems in a stable order. Without the engine, those of containers may be outdated and are omitted.
func (all *problems) list() []Problem {
	all.mu.Lock()
	defer all.mu.Unlock()
	if p, ok := all.bySubject[aboutEngine]; ok {
		return []Problem{p}
	}
	return slices.SortedFunc(maps.Values(all.bySubject), func(a, b Problem) int { return cmp.Compare(a.Text, b.Text) })
}
