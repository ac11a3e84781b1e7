package explain

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
)

// sharedWarnings returns warnings for an instance on a shared node if no server is running its
// checks, or if it has replaced a passing instance with the same ID.
func sharedWarnings(r *state.Reason) (warnings []string) {
	if r.Shared != nil && len(r.Shared.Members) == 0 {
		warnings = append(warnings, fmt.Sprintf("all members of the shared node %s are down, so its checks and timers are paused", r.Shared.Name))
	}
	if old := r.Replaced; old != nil {
		which := "of another service"
		if old.Address != "" {
			which = "at " + net.JoinHostPort(old.Address, strconv.Itoa(old.Port))
		}
		warnings = append(warnings, fmt.Sprintf("at %s it replaced a passing instance %s that had the same ID; each process needs its own ID",
			timeOf(old.At).Format(time.RFC3339), which))
	}
	return warnings
}

// sharedRemoval predicts the deregistration of an instance on a shared node.
func sharedRemoval(r *state.Reason, add func(time.Time, string, ...any)) {
	for _, c := range r.Checks {
		if c.RemoveAfter > 0 && c.Check.Status == health.Critical {
			add(time.Time{}, "%s after check %s became critical (DeregisterCriticalServiceAfter); an election or a registration restarts that time", c.RemoveAfter, c.Check.ID)
			return
		}
	}
	add(time.Time{}, "by deregistration at any member of the shared node %s", r.Shared.Name)
}
