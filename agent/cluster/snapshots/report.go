package snapshots

import (
	"encoding/json"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
)

// plan reports which registrations a restore of view would keep. It returns an error if the
// restored state would not fit into memory. Writes that arrive before the restore finishes can still
// change the counts.
func (a *Manager) plan(view *state.View, o apitype.RestoreOptions, report *apitype.RestoreReport) error {
	current := a.Replica.Machine.View()
	if !o.DiscardRegistrations {
		var kept state.KeptRegistrations
		view, kept = view.Keeping(current)
		report.RegistrationsKept, report.Kept, report.Critical, report.Omitted = true, kept.Instances, kept.Critical, kept.Omitted
	}
	return a.Replica.CheckRestore(view)
}

// decodeReport decodes the leader's response to a restore.
func decodeReport(body []byte) (report apitype.RestoreReport) {
	_ = json.Unmarshal(body, &report) // an unreadable report must not fail a completed restore
	return report
}
