package consensus

import "github.com/muster-sd/muster/agent/state"

// A recovery finds these interfaces by type assertions, and would silently skip their methods.
var (
	_ Recoverable = (*state.Machine)(nil)
	_ forkable    = (*state.Machine)(nil)
)
