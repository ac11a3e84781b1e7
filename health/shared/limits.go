package shared

// Limits of a shared node. They keep a runaway client from filling the catalog. The leader checks them before the
// log, so concurrent registrations can exceed them slightly.
const (
	// MaxInstances and MaxChecks apply to each node.
	MaxInstances = 50_000
	MaxChecks    = 150_000
	// MaxInstanceChecks applies to each instance, because a change of one check copies the list of all.
	MaxInstanceChecks = 256
)
