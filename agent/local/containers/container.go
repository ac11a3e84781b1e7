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

// The values of [inspection].State.Status in which a container can have a registered instance.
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

// container is what the agent knows about a Docker container: its latest inspection, and what
// events have revealed. The inspection is zero until the first one has returned.
type container struct {
	inspection
	id string
	// signaled holds the time at which the container was last sent each signal, by signal number.
	// All signals are recorded, because their events can arrive before the first inspection reveals
	// which one is the stop signal.
	signaled map[uint8]time.Time
	// stopped is the time of the latest "stop" event, which marks a completed deliberate stop.
	// ended is the time of the latest event that showed the container ending for any reason.
	stopped, ended time.Time
	// foreign is set if the agent could not reach the container's networks when the container was
	// last seen running or paused.
	foreign bool
	// addressSuspect is set if the check of the container's port failed while Docker could not be
	// reached. Another container may then have taken over the address.
	addressSuspect bool
}

func (c *container) serviceID() string { return "docker-" + c.Name }

func (c *container) stateID() string { return fmt.Sprintf("container:%.12s", c.id) }

func (c *container) isAlive() bool { return c.State.Status == running || c.State.Status == paused }

// cannotStart reports whether a container that should always run has failed to start. Docker does
// not retry that.
//
// Only the restart policies "always" and "unless-stopped" show that the container is meant to run.
// The error alone is not enough: Docker keeps it until the container runs again, so a container
// that was retired long ago can have one too.
func (c *container) cannotStart() bool {
	policy := c.HostConfig.RestartPolicy.Name
	return c.State.Status == exited && c.State.Error != "" && (policy == "always" || policy == "unless-stopped")
}

// isStopped reports whether a deliberate stop has begun since the container last started.
func (c *container) isStopped() bool {
	return c.stopped.After(c.State.StartedAt) || c.signaled[signalNumber(c.Config.StopSignal)].After(c.State.StartedAt)
}

// hasExitCodeOfStop reports whether a deliberate stop can explain the container's exit code.
func (c *container) hasExitCodeOfStop() bool {
	return !c.State.OOMKilled && (c.State.ExitCode == exitKilled || c.State.ExitCode == exitTerminated)
}

// agreesWith reports whether the container's entry in Docker's container list matches what the
// agent knows, so that no new inspection is needed. s is nil if the list has no such entry.
func (c *container) agreesWith(s *summary) bool {
	if s == nil || s.State != c.State.Status || !slices.Contains(s.Names, "/"+c.Name) {
		return false
	}
	_, health, _ := strings.Cut(strings.TrimSuffix(s.Status, ")"), "(")
	return !c.isAlive() || (!c.isStopped() && health == c.State.Health.Status && maps.Equal(s.NetworkSettings.Networks, c.NetworkSettings.Networks))
}

// note updates the container from a Docker event. An event can make the container's instance
// unavailable, but only an inspection can make it available. A container can be restarted, so the
// event's timestamp decides whether it concerns the current run.
func (c *container) note(e event) {
	at, attributes := time.Unix(0, e.TimeNano), e.Actor.Attributes
	if at.Before(c.State.StartedAt) {
		return // the event is from before the container's latest start
	}
	switch e.Action {
	case "kill":
		if attributes["signal"] == "" {
			return // Podman does not name the signal, which may only ask for a reload
		}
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
		if c.State.Status != exited { // a failed start also causes a disconnect event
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
			c.State.ExitCode, _ = strconv.Atoi(attributes["exitCode"]) // the next inspection corrects a missing exit code
		}
	}
}

// update stores a new inspection of the container. The inspection must have begun after all events
// that were passed to note.
func (c *container) update(in inspection, now time.Time) {
	if in.State.Health.Status == starting && in.State.StartedAt.Equal(c.State.StartedAt) {
		// Keep the known HEALTHCHECK result of this run. With live-restore, Docker reports
		// "starting" again after its own restart, although the container kept running.
		in.State.Health.Status = cmp.Or(c.State.Health.Status, starting)
	}
	c.inspection = in
	if !c.isAlive() {
		return
	}
	c.ended, c.addressSuspect = time.Time{}, false
	timeout := defaultStopTimeout
	if seconds := c.Config.StopTimeout; seconds != nil {
		timeout = time.Duration(*seconds) * time.Second
	}
	hasOutlived := func(stop time.Time) bool { return timeout >= 0 && now.Sub(stop) > timeout+stopMargin }
	if hasOutlived(c.stopped) && hasOutlived(c.signaled[signalNumber(c.Config.StopSignal)]) {
		c.stopped, c.signaled = time.Time{}, nil
	}
}

// linuxSignals lists the names of the Linux signals in order, starting at number 1. Docker uses
// these numbers, which can differ from those of the system on which the agent runs.
var linuxSignals = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT
	CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// signalNumber parses a signal name or number in the format of a Dockerfile's STOPSIGNAL. It
// returns SIGTERM's number for an empty string, and 0 for an unknown signal.
func signalNumber(text string) uint8 {
	name := strings.TrimPrefix(strings.ToUpper(cmp.Or(text, "TERM")), "SIG")
	base := slices.Index(linuxSignals, name) + 1
	if offset, ok := strings.CutPrefix(name, "RTMIN"); ok {
		base, name = 34, offset
	} else if offset, ok := strings.CutPrefix(name, "RTMAX"); ok {
		base, name = 64, offset
	}
	number, _ := strconv.Atoi(name) // 0 if the text is a name instead of a number
	return uint8(base + number)
}
