package unit

import "time"

const (
	// reloadTimeout limits the wait for a reload. It is below systemd's default of 90 seconds.
	reloadTimeout = 80 * time.Second
	// writeTimeout limits writing the result of a reload. Requests are served one at a time, so a
	// client that does not read would otherwise block the next client.
	writeTimeout = 5 * time.Second
	// acceptPause is the delay after a failure to accept a connection, for example for lack of file
	// descriptors.
	acceptPause = time.Second
	// maxQuickRestarts is how many times in a row the systemd unit restarts a crashed agent
	// immediately, if each run was shorter than stableTime. After further crashes, the unit pauses
	// before restarting.
	maxQuickRestarts = 5
	stableTime       = 10 * time.Second
	// maxResult limits the result of a reload, in bytes. It has a line for each changed key or error.
	maxResult = 16 << 20
)
