package agentcmd

import "time"

const (
	// leaveTimeout limits a graceful leave after a signal.
	leaveTimeout = 15 * time.Second
	// stopTimeout limits a clean shutdown, and the rest of a start during which a shutdown signal
	// has arrived.
	stopTimeout = 15 * time.Second
	// fileTimeout limits each wait of a stopping agent for a file or a pipe, which can hang.
	fileTimeout = 3 * time.Second
	// holdTimeout limits how long a restarting agent keeps the sockets that it has inherited from
	// the previous process open without serving them. Requests queue on these sockets while a
	// server loads its data or syslog is unavailable. The limit is below the five seconds after
	// which DNS resolvers try another server.
	holdTimeout = 2 * time.Second
	// syslogTries and syslogPause control the attempts to connect to syslog, which may start after
	// the agent.
	syslogTries = 12
	syslogPause = 5 * time.Second
	// rejoinErrorInterval and rejoinErrorRepeats apply to a server that refuses to start because it
	// has been offline for too long. Before it exits, it logs that error rejoinErrorRepeats times,
	// rejoinErrorInterval apart. The delay slows down a supervisor that keeps restarting it.
	rejoinErrorInterval = 10 * time.Second
	rejoinErrorRepeats  = 6
	// readyPause is how long a development agent waits before it prints its addresses, so that they
	// appear below the last log messages of its startup.
	readyPause = 50 * time.Millisecond
	// pendingSignals is the capacity of the channel for signals. If more signals than this are
	// pending, the dropped ones would only repeat earlier ones.
	pendingSignals = 8
)
