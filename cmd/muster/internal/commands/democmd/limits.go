package democmd

import "time"

const (
	// startTimeout limits the wait for the cluster, which takes a few seconds on an idle machine.
	startTimeout = 2 * time.Minute
	// pollInterval is the pause between tests of whether the cluster is ready.
	pollInterval = 100 * time.Millisecond
	// controlTimeout limits "demo kill" and "demo repair". The latter waits for the agents to start.
	controlTimeout = startTimeout + 10*time.Second
	// readTimeout limits how long the demo's own servers wait for a request.
	readTimeout = 30 * time.Second
	// leaderTimeout limits the request that asks one server for the leader. The user may have
	// paused that server's process.
	leaderTimeout = 5 * time.Second
	// probeTimeout limits the test connection to a port that should be free. Windows does not
	// refuse such a connection immediately.
	probeTimeout = 50 * time.Millisecond
	// maxResponse is the maximum size of an HTTP response in bytes.
	maxResponse = 1 << 20
	// logLines is the number of lines from an agent's log to show if the agent fails to start.
	logLines = 5
)
