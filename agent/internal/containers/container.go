package containers

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The values of [inspection].State.Status that can have an instance.
const (
	running    = "running"
	paused     = "paused"
	restarting = "restarting"
	exited     = "exited"
)

// The values of [inspection].State.Health.Status. It is empty without a HEALTHCHECK.
const (
	starting  = "starting"
	healthy   = "healthy"
	unhealthy = "unhealthy"
)

// container is the latest inspection, which is zero until there is one, and what is known besides.
type container struct {
	inspection
	id string
	// signaled has the time of the latest signal of each number. The first inspection can follow them.
	signaled map[uint8]time.Time
	// stopped and ended are the times of the latest events that reported a finished stop, and any end.
	stopped, ended time.Time
	// foreign is set if it shared no network with the agent when it was last seen alive.
	foreign bool
	// distrusted is set if its port has failed while it could not be inspected.
	distrusted bool
}

func (c *container) serviceID() string { return "docker-" + c.Name }

func (c *container) stateID() string { return fmt.Sprintf("container:%.12s", c.id) }

func (c *container) isAlive() bool { return c.State.Status == running || c.State.Status == paused }

// cannotStart reports whether a container that should always run has failed to start. Docker does not retry that.
func (c *container) cannotStart() bool {
	policy := c.HostConfig.RestartPolicy.Name
	return c.State.Status == exited && c.State.Error != "" && (policy == "always" || policy == "unless-stopped")
}

// isStopped reports whether a stop of the latest run has begun.
func (c *container) isStopped() bool {
	return c.stopped.After(c.State.StartedAt) || c.signaled[signalNumber(c.Config.StopSignal)].After(c.State.StartedAt)
}

// agreesWith reports whether a listing gives no reason for another inspection.
func (c *container) agreesWith(s *summary) bool {
	if s == nil || s.State != c.State.Status || !slices.Contains(s.Names, "/"+c.Name) {
		return false
	}
	_, health, _ := strings.Cut(strings.TrimSuffix(s.Status, ")"), "(")
	return !c.isAlive() || (!c.isStopped() && health == c.State.Health.Status && maps.Equal(s.NetworkSettings.Networks, c.NetworkSettings.Networks))
}

// note records an event. None makes the container available.
func (c *container) note(e event) {
	at, attributes := time.Unix(0, e.TimeNano), e.Actor.Attributes
	if at.Before(c.State.StartedAt) {
		return // it concerns an earlier run
	}
	switch e.Action {
	case "kill":
		if c.signaled == nil {
			c.signaled = map[uint8]time.Time{}
		}
		c.signaled[signalNumber(attributes["signal"])] = at
	case "stop":
		c.stopped = at
	case "pause":
		if c.isAlive() {
			c.State.Status = paused
		}
	case "health_status: unhealthy":
		c.State.Health.Status = unhealthy
	case "disconnect":
		if c.State.Status != exited { // a failed start has this event too
			c.ended = at
		}
		if n, ok := c.NetworkSettings.Networks[attributes["name"]]; ok {
			n.released = true
			c.NetworkSettings.Networks[attributes["name"]] = n
		}
	case "die":
		c.ended = at
		if c.isAlive() {
			c.State.Status = exited
			c.State.ExitCode, _ = strconv.Atoi(attributes["exitCode"]) // the inspection corrects a missing one
		}
	}
}

// update records an inspection that began after all noted events.
func (c *container) update(in inspection, now time.Time) {
	if in.State.Health.Status == starting && in.State.StartedAt.Equal(c.State.StartedAt) {
		// An engine with live-restore forgets the result when it restarts.
		in.State.Health.Status = cmp.Or(c.State.Health.Status, starting)
	}
	c.inspection = in
	if !c.isAlive() {
		return
	}
	c.ended, c.distrusted = time.Time{}, false
	timeout := defaultStopTimeout
	if seconds := c.Config.StopTimeout; seconds != nil {
		timeout = time.Duration(*seconds) * time.Second
	}
	hasOutlived := func(stop time.Time) bool { return timeout >= 0 && now.Sub(stop) > timeout+stopMargin }
	if hasOutlived(c.stopped) && hasOutlived(c.signaled[signalNumber(c.Config.StopSignal)]) {
		c.stopped, c.signaled = time.Time{}, nil
	}
}

// linuxSignals lists the signals from number 1. The engine's numbers need not be those of the agent's system.
var linuxSignals = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT
	CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// signalNumber parses a signal as in STOPSIGNAL, whose default is SIGTERM. It returns 0 for an unknown one.
func signalNumber(text string) uint8 {
	name := strings.TrimPrefix(strings.ToUpper(cmp.Or(text, "TERM")), "SIG")
	base := slices.Index(linuxSignals, name) + 1
	if offset, ok := strings.CutPrefix(name, "RTMIN"); ok {
		base, name = 34, offset
	} else if offset, ok := strings.CutPrefix(name, "RTMAX"); ok {
		base, name = 64, offset
	}
	number, _ := strconv.Atoi(name) // 0 for a name
	return uint8(base + number)
}
