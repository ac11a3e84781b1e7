package local

import "log/slog"

// Stable log phrases. Operators search logs for them, so they must not change.
const (
	logSyncedService   = "Synced service"
	logSyncedCheck     = "Synced check"
	logSyncedNode      = "Synced node info"
	logGoneService     = "Deregistered service"
	logGoneCheck       = "Deregistered check"
	logCheckCritical   = "Check is now critical"
	logSyncFailed      = "Failed to sync changes"
	logRefused         = "The catalog refused an entry"
	logDenied          = "Sync blocked by ACLs"
	logReaped          = "Check was critical for too long, removing its service"
	logReapFailed      = "Cannot remove a service that was critical for too long"
	logShortDeregister = "Time until a critical service is removed is below the minimum"
	logSameCheckID     = "Two checks of a service have the same ID, the later one counts"
	logTemporary       = "Removed what an interrupted write left behind"
	logFinished        = "Finished a registration that was under way when the agent ended"
	logDamagedFile     = "Cannot read a persisted definition, it is left as it is"
	logOrphan          = "Left out a persisted check, perhaps its service is in a damaged file"
	logPurged          = "Removed a persisted definition"
	logForeign         = "Removing what is not registered at this agent from its node in the catalog"
	logForeignKept     = "The catalog has something under this node that is not registered at this agent" // released, but never logged
	logOverwritten     = "Others changed an entry of this agent in the catalog, it is written anew"
	logTakenAway       = "Others removed an entry of this agent from the catalog, it is written anew"
	logKeptDamaged     = "Left an entry in the catalog whose persisted definition cannot be read"
	logHopeless        = "Every run of a check will fail"
	logNotInDNS        = "DNS cannot be asked for a service"
	logStateFile       = "Cannot keep the state of a check"
)

// details maps some of the log phrases to a clearer wording. The phrases themselves must not
// change, so the clearer text is logged as an additional attribute.
var details = map[string]string{
	logSameCheckID: "duplicate check ID in a service definition; the last definition takes precedence",
	logTemporary:   "removed a temporary file of an interrupted write",
	logFinished:    "completed a registration that a crash or shutdown interrupted",
	logDamagedFile: "skipping an unreadable service or check file; repair or delete it, and register the definition again",
	logOrphan:      "skipping a persisted check whose service is not loaded",
	logForeign:     "anti-entropy is deregistering a catalog entry that is not registered with this agent",
	logOverwritten: "anti-entropy is reverting a change that was made directly in the catalog",
	logTakenAway:   "anti-entropy is restoring an entry that is missing from the catalog",
	logKeptDamaged: "anti-entropy is keeping a catalog entry because its local definition is unreadable",
	logHopeless:    "the check definition is invalid, so the check cannot pass",
	logNotInDNS:    "the service is not discoverable through DNS",
	logStateFile:   "cannot update the file that preserves the check's status across restarts",
}

// detail returns the log attribute that holds the clearer wording of a phrase; see details.
func detail(phrase string) slog.Attr { return slog.String("detail", details[phrase]) }
