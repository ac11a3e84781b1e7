package health

// MaxHeldTargets is the maximum number of targets in one [HeldQuery].
const MaxHeldTargets = 4096

// HeldQuery asks whether the catalog is up to date again for some instances and nodes, after the
// servers have lost data. The result is a [][Confirmation], with one element for each target.
//
// After such a loss, a client agent holds the instances that it had cached: it keeps returning them
// to its clients until the servers confirm their state.
type HeldQuery struct {
	Targets []HeldTarget `codec:"Targets"`
}

// HeldTarget names an instance, or a node if ID is empty.
type HeldTarget struct {
	Node    string `codec:"Node"`
	ID      string `codec:"ID"`
	Service string `codec:"Service"`
}

// Confirmation says whether the servers know the current state of a [HeldTarget]. The numbers are
// sent between agents, so they must not change.
type Confirmation int

// The possible results of a [HeldQuery] for one target.
const (
	// Unconfirmed means that the target's entry in the catalog, or its absence, may be a result of
	// the data loss. It is also returned for a target that the caller may not read.
	Unconfirmed Confirmation = 0
	// ConfirmedUp means that the catalog is up to date for the target, and lists it without a
	// critical check.
	ConfirmedUp Confirmation = 1
	// ConfirmedDown means that the catalog is up to date for the target, and the target is critical
	// or no longer registered.
	ConfirmedDown Confirmation = 2
)
