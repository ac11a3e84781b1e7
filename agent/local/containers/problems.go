package containers

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/muster-sd/muster/internal/incident"
)

// Problem is a reason why the instances of containers may be missing, outdated or different from
// what their labels intend.
type Problem struct {
	// Engine is set if a request to the Docker engine has failed. Otherwise the problem is with the
	// containers or their labels.
	Engine bool
	Text   string
	// Container is the name of the container that is at fault, if any.
	Container string
}

// The keys of problems that concern no single container. All other problems have a container ID as
// their key.
const (
	aboutEngine = "engine"
	aboutLimit  = "limit"
)

// problems holds at most one current problem for each subject, which is a container, the Docker
// engine, or the limit on containers. It is safe for concurrent use.
type problems struct {
	logger *slog.Logger

	mu        sync.Mutex
	bySubject map[string]Problem
}

// set replaces the problem of a subject, and logs the problem if it is new. If p.Text is empty, set
// clears the subject's problem.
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
	case p.Engine && !old.Engine: // log only once, although the text can vary
		all.logger.Warn("cannot read Docker's containers; retrying", "error", p.Text, incident.Probed.Attr(),
			"hint", "if this outlasts a restart of Docker, restart Muster's container, which may have the old socket")
	case !p.Engine && p.Text != "" && p != old:
		all.logger.Warn("cannot apply a container's labels", "error", p.Text, incident.Probed.Attr())
	case !p.Engine && old.Engine && subject == aboutEngine:
		all.logger.Info("Docker is reachable again")
	}
}

// list returns the problems, sorted by their text. While Docker is unreachable, it returns only
// that problem, because the problems of containers may be outdated.
func (all *problems) list() []Problem {
	all.mu.Lock()
	defer all.mu.Unlock()
	if p, ok := all.bySubject[aboutEngine]; ok {
		return []Problem{p}
	}
	return slices.SortedFunc(maps.Values(all.bySubject), func(a, b Problem) int { return cmp.Compare(a.Text, b.Text) })
}
