package explain

import (
	"errors"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/health"
)

type refusingPool struct {
	Pool
	reason error
}

func (p refusingPool) Refused() error { return p.reason }

func TestGossipRejectionIsAnObstacle(t *testing.T) {
	for _, reason := range []error{nil, errors.New("another agent has this name")} {
		x := &explanation{Explainer: &Explainer{Pool: refusingPool{reason: reason}}}
		got := x.syncObstacle(t.Context(), &local.InstanceState{Synced: true}, &health.Entry{})
		if (got == nil) != (reason == nil) || got != nil && !strings.Contains(got.Cause, reason.Error()) {
			t.Errorf("with the rejection %v, the obstacle is %+v", reason, got)
		}
	}
}
