package doctor

import (
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// isStarting reports whether an instance is critical only because its checks have no result yet.
func (d *Doctor) isStarting(e health.Entry) (starting bool) {
	for _, c := range e.Checks {
		if c.Status == health.Critical {
			if starting = d.awaitsResult(c); !starting {
				break
			}
		}
	}
	return starting
}

// awaitsResult reports whether a service's check is unchanged since its registration, and its first result is not overdue.
// The deadline is needed because a failure without output does not change the catalog.
func (d *Doctor) awaitsResult(c *health.Check) bool {
	if !check.Supported(c.Type) || c.ServiceID == "" || c.Output != "" || c.ModifyIndex != c.CreateIndex {
		return false
	}
	due := firstUpdate
	if interval, _ := time.ParseDuration(c.Interval); interval > 0 {
		timeout, _ := time.ParseDuration(c.Timeout)
		due = interval + timeout + syncDelay
	}
	registered, err := d.Inspector.Machine.History().At(c.CreateIndex)
	return err == nil && d.Surveyor.Now().Sub(time.UnixMilli(registered.At)) < due
}
