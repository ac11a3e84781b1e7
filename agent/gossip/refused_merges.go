package gossip

import (
	"slices"
	"strings"
	"sync"

	"github.com/muster-sd/muster/agent/incident"
)

// maxRefusedMerges covers the parallel joins of this member, and those of others at the same time.
const maxRefusedMerges = 128

// refusedMerges holds the latest errors that this member has given to memberlist, which returns only their text from a join.
type refusedMerges struct {
	mu     sync.Mutex
	latest []error
}

func (r *refusedMerges) add(err error) {
	if incident.Of(err) == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.latest) == maxRefusedMerges {
		r.latest = slices.Delete(r.latest, 0, 1)
	}
	r.latest = append(r.latest, err)
}

// kindOf returns the kind of the error that memberlist has quoted in text, or "".
func (r *refusedMerges) kindOf(text string) incident.Kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, err := range r.latest {
		if strings.Contains(text, err.Error()) {
			return incident.Of(err)
		}
	}
	return ""
}
