package api

// Extensions lists the optional interfaces of the fields of [Deps]. The handler finds them by type
// assertions, and silently does without one whose methods do not match. Package agent therefore
// assigns its implementations to this type, so that a changed signature fails the build. The type
// has no other use.
//
// For a new extension, prefer a function field in Deps.
type Extensions struct {
	Agent  leaveReporter
	Doctor interface {
		sharingDoctor
		selectiveDoctor
		namingDoctor
	}
	Local interface {
		startingLocal
		indexedLocal
		replacingLocal
	}
	// SharedLocal is the extension of Deps.Local on a shared node, which has those of Local too.
	SharedLocal interface {
		sharedLocal
		startingLocal
		indexedLocal
		replacingLocal
	}
	Snapshots interface {
		dryRunner
		reportingRestorer
	}
	Telemetry labelingTelemetry
}
