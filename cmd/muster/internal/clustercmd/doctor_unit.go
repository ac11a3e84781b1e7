package clustercmd

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// unitAdvice explains from the state of the packaged unit why the local agent does not respond.
func (r *doctorRunner) unitAdvice() string {
	if !r.connection.IsDefault() {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=LoadState,ActiveState,UnitFileState,Result,MainPID,ExecMainStatus,FreezerState", "muster.service").Output()
	unit := map[string]string{}
	for _, line := range strings.Fields(string(out)) {
		key, value, _ := strings.Cut(line, "=")
		unit[key] = value
	}
	status, _ := os.ReadFile("/proc/" + unit["MainPID"] + "/status")
	if text := explainUnit(unit, string(status)); text != "" {
		return "\nmuster.service " + text + "\n"
	}
	return ""
}

// explainUnit describes a unit, given its properties and the /proc status of its main process.
func explainUnit(unit map[string]string, status string) string {
	const start = `run "sudo systemctl reset-failed muster; sudo systemctl start muster".`
	switch result, exit := unit["Result"], unit["ExecMainStatus"]; {
	case unit["LoadState"] == "" || unit["LoadState"] == "not-found":
		return ""
	case unit["LoadState"] == "masked":
		return `is masked. Run "sudo systemctl unmask muster", and start it.`
	case unit["LoadState"] != "loaded":
		return `has an invalid unit file. "systemctl status muster" names the setting.`
	case unit["FreezerState"] == "frozen":
		return `is frozen. Run "sudo systemctl thaw muster".`
	case strings.Contains(status, "State:\tT"):
		return `was suspended by a signal. Run "sudo systemctl kill --signal=CONT muster".`
	case unit["ActiveState"] == "active":
		return `is running. If "top" shows a busy host, it is starved of CPU time. Otherwise check ports.http, client_addr and the firewall.`
	case result == "oom-kill":
		return "was killed for lack of memory. Raise MemoryMax or add memory, and " + start
	case result == "watchdog" || result == "timeout":
		return "was stopped by systemd for not responding in time. Check the host's load, WatchdogSec and TimeoutStartSec, and " + start
	case result == "signal" || result == "core-dump":
		return "was killed by signal " + exit + ". Find the sender, such as the OOM killer, and " + start
	case result != "success" || unit["ActiveState"] != "inactive":
		return `fails to start. Remove the cause that "sudo journalctl -u muster" shows, and ` + start
	case unit["UnitFileState"] == "disabled":
		return `is stopped and disabled, so it does not start at boot. Run "sudo systemctl enable --now muster".`
	}
	return `was stopped, or its agent was told to leave. Run "sudo systemctl start muster".`
}
