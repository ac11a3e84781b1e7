package health

// MaxHeldTargets is the number of targets in one [HeldQuery].
const MaxHeldTargets = 4096

// HeldQuery asks what the servers have learned about instances and nodes since they last lost data. A
// client agent holds those in its answers until then. The result is a [][Verdict], one for each target.
type HeldQuery struct {
	Targets []HeldTarget `codec:"Targets"`
}

// HeldTarget names an instance, or a node if ID is empty.
type HeldTarget struct {
	Node    string `codec:"Node"`
	ID      string `codec:"ID"`
	Service string `codec:"Service"`
}

// Verdict is what the servers know about a [HeldTarget]. The numbers cross the wire.
type Verdict int

// Verdicts.
const (
	// Unconfirmed means that the catalog's entry, or its absence, may stem from the loss of data. It is
	// also the verdict on a target that the caller may not read.
	Unconfirmed Verdict = 0
	// ConfirmedUp means that the catalog is current, and lists the target without a critical check.
	ConfirmedUp Verdict = 1
	// ConfirmedDown means that the catalog is current, and the target is critical or gone.
	ConfirmedDown Verdict = 2
)
