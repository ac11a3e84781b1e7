package gossip

import (
	"slices"
	"strings"
	"sync"

	"github.com/muster-sd/muster/internal/incident"
)

// maxRefusedMerges is the number of errors that refusedMerges keeps. It is enough for this member's
// parallel joins and for simultaneous joins by other members.
const maxRefusedMerges = 128

// refusedMerges holds the latest errors with which this member rejected a merge. memberlist's Join
// returns only the text of such an error, so the original is needed to recover its incident kind.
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

// kindOf returns the incident kind of the stored error whose message appears in text, or "" if
// there is none.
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
