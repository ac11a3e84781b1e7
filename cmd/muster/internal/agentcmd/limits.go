package agentcmd

import "time"

const (
	// leaveTimeout is how long an agent may take to leave its cluster after a
	// signal, before the process ends without.
	leaveTimeout = 15 * time.Second
	// stopTimeout is how long an agent may take to stop in order, before the
	// process ends without.
	stopTimeout = 15 * time.Second
	// syslogTries is how often the system's log is looked for, and syslogPause the
	// time between: it may start after the agent.
	syslogTries = 12
	syslogPause = 5 * time.Second
	// awayPause is between two lines of the log that say that this server was away
	// for too long, and awayLines how many there are before the process ends: a
	// supervisor would otherwise start it over and over.
	awayPause = 10 * time.Second
	awayLines = 6
	// pendingSignals is how many signals may wait to be looked at; more of the
	// same kind would say nothing new.
	pendingSignals = 8
)
