package config

// envRestartSignal names the variable that a supervisor sets to "SIGINT" to say that it restarts
// the agent with SIGINT, and stops it with SIGTERM.
const envRestartSignal = "MUSTER_RESTART_SIGNAL"

// applyRestartSignal changes the default of skip_leave_on_interrupt if the supervisor restarts the
// agent with SIGINT, so that the agent stays in the cluster during a restart.
//
// The agent still leaves if leave_on_terminate is explicitly true. The author of that setting
// expected restarts to use SIGTERM, and so expected the agent to leave.
func (e environment) applyRestartSignal(r *resolver) {
	switch {
	case e.restartSignal == "":
	case e.restartSignal != "SIGINT":
		r.errs.add(Pos{File: envRestartSignal}, "the value must be SIGINT or empty, not %q", e.restartSignal)
	case !r.isUserSet("skip_leave_on_interrupt"):
		r.out.SkipLeaveOnInterrupt = !r.isUserSet("leave_on_terminate") || !r.out.LeaveOnTerminate
	}
}
