package check

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// systemdRunDir exists only if systemd is the init system (sd_booted(3)).
const systemdRunDir = "/run/systemd/system"

// serviceChecker reads the state of a systemd unit.
type serviceChecker struct {
	name    string
	program string // the systemctl command to run
	timeout time.Duration
	limit   int
}

func newServiceChecker(d *Definition, limit int) (*serviceChecker, error) {
	if err := checkSystemd(); err != nil {
		return nil, err
	}
	return &serviceChecker{name: d.OSService, program: "systemctl", timeout: d.timeout(), limit: limit}, nil
}

// checkSystemd returns an error if systemd does not manage this machine.
func checkSystemd() error {
	if _, err := os.Stat(systemdRunDir); err != nil {
		return invalid("Invalid check: os_service checks need systemd, which is not running on this host (%s does not exist)", systemdRunDir)
	}
	if _, err := exec.LookPath("systemctl"); err != nil {
		return invalid("Invalid check: os_service checks need the program systemctl: %v", err)
	}
	return nil
}

func (c *serviceChecker) check(ctx context.Context) result {
	if fault := unitNameFault(c.name); fault != "" {
		return errorResult(fmt.Errorf("Service %q %s", c.name, fault), c.limit)
	}
	output := &Tail{Limit: DefaultOutputMaxSize}
	show := subprocess.Command{Args: []string{c.program, "show", "--property=LoadState,ActiveState,SubState,NRestarts", "--", c.name}}
	code, err := show.Run(ctx, nil, output, output)
	switch {
	case ctx.Err() != nil:
		return timeoutResult(c.timeout, output)
	case err != nil:
		return errorResult(err, c.limit)
	case code != 0:
		return errorResult(fmt.Errorf("Service %q: systemctl exited with code %d: %s", c.name, code, output.String()), c.limit)
	}
	unit := properties(output.String())
	status, text := unitHealth(unit)
	return result{status: status, output: truncate(fmt.Sprintf("Service %q %s", c.name, text), c.limit), cause: cause(unit["LoadState"] + " " + unit["ActiveState"])}
}

// unitNameFault explains why a name does not identify a single unit. It returns an
// empty string if it does.
func unitNameFault(name string) string {
	switch {
	case strings.ContainsAny(name, "*?["):
		return "is a pattern: an os_service check needs the name of one unit"
	case strings.HasSuffix(strings.TrimSuffix(name, ".service"), "@"):
		return "is a template: name one of its instances, as in " + strings.TrimSuffix(name, ".service") + "1"
	}
	return ""
}

// unitHealth returns the health of a unit and a description of its state. A unit
// that runs is healthy even if its unit file was removed or masked in the meantime.
func unitHealth(unit map[string]string) (health.Status, string) {
	load, active := unit["LoadState"], unit["ActiveState"]
	state := fmt.Sprintf("is %s (%s)", active, unit["SubState"])
	switch active {
	case "":
		return health.Critical, "has an unknown state: systemctl reported none"
	case "active", "reloading", "refreshing":
		return health.Passing, "is healthy"
	case "activating":
		// A nonzero counter means that the unit is starting because it exited. systemd resets the
		// counter when the unit is started manually.
		if restarts := unit["NRestarts"]; restarts != "" && restarts != "0" {
			return health.Critical, fmt.Sprintf("%s: it exited, and systemd has restarted it %s times", state, restarts)
		}
		if strings.HasPrefix(unit["SubState"], "auto-restart") {
			return health.Critical, state + ": it exited, and systemd will restart it"
		}
		return health.Warning, state
	case "inactive", "failed", "deactivating", "maintenance":
		switch load {
		case "not-found":
			return health.Critical, "does not exist"
		case "masked":
			return health.Critical, state + ": it is masked and cannot be started"
		case "bad-setting", "error":
			return health.Critical, state + ": systemd cannot load its unit file (" + load + ")"
		}
		return health.Critical, state
	default: // a state that is newer than this code
		return health.Warning, state
	}
}

// properties parses lines of the form NAME=VALUE.
func properties(text string) map[string]string {
	out := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			out[name] = value
		}
	}
	return out
}
