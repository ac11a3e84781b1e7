package shared

// Limits of a shared node. They keep a runaway client from filling the catalog. The leader checks
// them before it appends a registration to the Raft log, so concurrent registrations can exceed
// them slightly.
const (
	// MaxInstances and MaxChecks are the maximum numbers of instances and checks on one shared
	// node.
	MaxInstances = 50_000
	MaxChecks    = 150_000
	// MaxInstanceChecks is the maximum number of checks of one instance. It is needed because each
	// change to a check copies the list of all checks of its instance.
	MaxInstanceChecks = 256
)
