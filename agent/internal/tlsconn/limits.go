package tlsconn

import "time"

const (
	// checkInterval is how often the current settings are compared with those under which
	// each connection was last checked.
	checkInterval = time.Second

	// gracePeriod is how long a rejected connection stays open, so that requests in
	// progress can finish. One of them may be the reload that changed the settings.
	gracePeriod = 3 * time.Second
)
