package config

// envRestartSignal is set to SIGINT by a supervisor that restarts the agent with that signal, and stops it with SIGTERM.
const envRestartSignal = "MUSTER_RESTART_SIGNAL"

// applyRestartSignal keeps the agent in the cluster during a restart. An explicit leave_on_terminate still decides,
// because its author expected restarts to use SIGTERM.
func (e environment) applyRestartSignal(r *resolver) {
	switch {
	case e.restartSignal == "":
	case e.restartSignal != "SIGINT":
		r.errs.add(Pos{File: envRestartSignal}, "the value must be SIGINT or empty, not %q", e.restartSignal)
	case !r.given("skip_leave_on_interrupt"):
		r.out.SkipLeaveOnInterrupt = !r.given("leave_on_terminate") || !r.out.LeaveOnTerminate
	}
}
