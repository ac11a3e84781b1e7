package clustercmd

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// The doctor command quotes at most doctorLogLines lines from the agent's journal. It searches the
// last doctorLogSearch lines for warnings.
const (
	doctorLogLines  = 5
	doctorLogSearch = "200"
)

// runSystemdTool runs one of systemd's tools, such as journalctl, and returns its output. It
// returns "" unless the command uses the default local address, where the agent from Muster's
// system package listens. The tool itself enforces what the user may read.
func (r *doctorRunner) runSystemdTool(tool string, args ...string) string {
	address := strings.NewReplacer("http://", "", "https://", "", "localhost", "127.0.0.1", "[::1]", "127.0.0.1", "/", "").Replace(r.connection.ServerAddress())
	if address != "127.0.0.1:8500" && address != "127.0.0.1:8501" {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), doctorConnectTimeout)
	defer cancel()
	out, _ := exec.CommandContext(ctx, tool, args...).Output()
	return string(out)
}

func (r *doctorRunner) journal(args ...string) []string {
	out := r.runSystemdTool("journalctl", append(args, "--quiet", "--boot", "--identifier=muster", "--output=cat")...)
	return strings.FieldsFunc(out, func(c rune) bool { return c == '\n' })
}

// lastLog returns the last lines of the agent's journal, formatted as advice. They usually say why
// the agent cannot start.
func (r *doctorRunner) lastLog() string {
	return quoteLog("The agent's log ends with", r.journal("--lines="+strconv.Itoa(doctorLogLines)))
}

// recentWarnings returns the warnings and errors that the agent has logged to the journal in the
// last two minutes, newest first. If a message is repeated, only its latest line is included.
func (r *doctorRunner) recentWarnings() (lines []string) {
	seen := map[string]bool{}
	for _, line := range r.journal("--since=-2min", "--reverse", "--lines="+doctorLogSearch) {
		level := max(strings.Index(line, "[WARN]"), strings.Index(line, "[ERROR]"))
		if level < 0 || strings.Contains(line, "/v1/operator/doctor") {
			continue
		}
		if message, _, _ := strings.Cut(line[level:], "="); !seen[message] && len(lines) < doctorLogLines {
			seen[message], lines = true, append(lines, line)
		}
	}
	return lines
}

func quoteLog(heading string, lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString("\n" + heading + ":\n")
	for _, line := range lines {
		text.WriteString("  " + cli.Printable(strings.TrimSpace(line)) + "\n")
	}
	return text.String()
}

// unitAdvice uses the state of the systemd unit muster.service to explain why the local agent does
// not respond. advice is "" if there is no such unit. down reports whether the unit is neither
// active nor starting.
func (r *doctorRunner) unitAdvice() (advice string, down bool) {
	out := r.runSystemdTool("systemctl", "show", "--property=LoadState,ActiveState,SubState,UnitFileState,Result,MainPID,ExecMainStatus,FreezerState", "muster.service")
	unit := map[string]string{}
	for line := range strings.FieldsSeq(out) {
		key, value, _ := strings.Cut(line, "=")
		unit[key] = value
	}
	status, _ := os.ReadFile("/proc/" + unit["MainPID"] + "/status")
	if text := explainUnit(unit, string(status)); text != "" {
		return "\nmuster.service " + text + "\n", unit["ActiveState"] != "active" && unit["SubState"] != "start"
	}
	return "", false
}

// explainUnit returns a description of a systemd unit's state with the remedy, or "" if the unit
// does not exist. unit holds the properties from "systemctl show", and status is the content of
// /proc/PID/status for its main process.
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
	case exit == "203":
		return "cannot execute its program. Check ExecStart and the file's permissions, and " + start
	case exit == "216" || exit == "217":
		return "names a user or group that does not exist. Create it or correct the unit, and " + start
	case exit == "226":
		return "cannot set up its sandbox. Create the paths that settings such as ReadWritePaths name, and " + start
	case result == "resources":
		return `lacks a resource, such as its EnvironmentFile. Provide what "sudo journalctl -u muster" names, and ` + start
	case result != "success" || unit["ActiveState"] != "inactive":
		return `fails to start. Remove the cause that "sudo journalctl -u muster" shows, and ` + start
	case unit["UnitFileState"] == "disabled":
		return `is stopped and disabled, so it does not start at boot. Run "sudo systemctl enable --now muster".`
	}
	return `was stopped, or its agent was told to leave. Run "sudo systemctl start muster".`
}
