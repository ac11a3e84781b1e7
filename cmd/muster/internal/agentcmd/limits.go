package agentcmd

import "time"

const (
	// leaveTimeout limits a graceful leave after a signal.
	leaveTimeout = 15 * time.Second
	// stopTimeout limits a clean shutdown.
	stopTimeout = 15 * time.Second
	// holdTimeout limits how long requests wait at the sockets of the previous process while a server loads its
	// data or syslog is unavailable. It is below the five seconds after which resolvers try another server.
	holdTimeout = 2 * time.Second
	// syslogTries and syslogPause control the attempts to connect to syslog, which may start after the
	// agent.
	syslogTries = 12
	syslogPause = 5 * time.Second
	// rejoinErrorInterval and rejoinErrorRepeats control how a server that was offline too long repeats that error before
	// exiting. The delay slows a supervisor's restart loop.
	rejoinErrorInterval = 10 * time.Second
	rejoinErrorRepeats  = 6
	// readyPause lets the last log messages of the start precede the addresses of a development agent.
	readyPause = 50 * time.Millisecond
	// pendingSignals is the capacity of the signal queue. Further signals would be duplicates.
	pendingSignals = 8
)
