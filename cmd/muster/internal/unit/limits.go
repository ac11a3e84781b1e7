package unit

import "time"

const (
	// reloadTimeout limits the wait for a reload. It is below systemd's default of 90 seconds.
	reloadTimeout = 80 * time.Second
	// writeTimeout limits the time for which a caller that does not read delays the next one.
	writeTimeout = 5 * time.Second
	// acceptPause follows a failure to accept a connection, such as a lack of file descriptors.
	acceptPause = time.Second
	// maxQuickRestarts is how many consecutive crashes the unit repairs at once, if each ends a run shorter than
	// stableTime. It pauses after further ones.
	maxQuickRestarts = 5
	stableTime       = 10 * time.Second
	// maxResult limits the result of a reload, in bytes. It has a line for each changed key or error.
	maxResult = 16 << 20
)
