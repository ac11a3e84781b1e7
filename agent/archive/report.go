package archive

import (
	"encoding/json"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
)

// plan reports which registrations a restore of view would keep. size is the size of the snapshot
// file in bytes. It returns an error if the restored state would not fit into memory. Writes that
// arrive before the restore finishes can still change the counts.
func (a *Archiver) plan(view *state.View, size int64, o api.RestoreOptions, report *api.RestoreReport) error {
	current := a.Replica.Machine.View()
	if !o.DiscardRegistrations && a.supported(state.GenerationVersion) {
		var kept state.KeptRegistrations
		view, kept = view.Keeping(current)
		report.RegistrationsKept, report.Kept, report.Critical, report.Omitted = true, kept.Instances, kept.Critical, kept.Omitted
	}
	if a.supported(state.SpillVersion) {
		size = 0
	}
	return a.Replica.CheckRestore(view, size)
}

// supported reports whether all servers support a protocol version.
func (a *Archiver) supported(version int) bool {
	return a.RequireVersion == nil || a.RequireVersion(version) == nil
}

// decodeReport decodes the leader's response to a restore. A leader of an earlier release sends an
// empty response, which results in an empty report.
func decodeReport(body []byte) (report api.RestoreReport) {
	_ = json.Unmarshal(body, &report) // an unreadable report must not fail a completed restore
	return report
}
