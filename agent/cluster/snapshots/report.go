package snapshots

import (
	"encoding/json"
	"fmt"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// plan returns the command for a restore of view, and reports which registrations and traffic
// policies it would keep. It returns an error if the restored state would not fit into memory. Writes
// that arrive before the restore finishes can still change what is kept.
func (a *Manager) plan(view *state.View, keep, revive bool, report *apitype.RestoreReport) (*state.Restore, error) {
	restore := &state.Restore{KeepRegistrations: keep, KeepJoining: keep, KeepPolicies: keep, ReviveTokens: revive}
	var kept state.KeptRegistrations
	if keep {
		view, kept = view.Keeping(a.Replica.Machine.View())
		report.RegistrationsKept, report.Kept, report.Critical, report.Omitted = true, kept.Instances, kept.Critical, kept.Omitted
		report.KeptPolicies, report.KeptPolicyCount = listNames(kept.Policies)
		report.OmittedPolicies, report.OmittedPolicyCount = listNames(kept.OmittedPolicies)
	}
	switch {
	case kept.ChangesPolicies:
		if err := a.Replica.CheckVersion(restore); err != nil {
			return nil, &mvcc.Error{Code: mvcc.CodeOf(err), Text: fmt.Sprintf(
				"cannot keep the current traffic policies: %v; finish the upgrade, or use -discard-registrations (?discard-registrations in the HTTP API)", err)}
		}
	case a.Versions.Require(state.TokenRecordsVersion) != nil:
		// Neither field would change the result, because no deletion has been recorded yet either.
		restore.KeepPolicies, restore.ReviveTokens = false, false
	}
	return restore, a.Replica.CheckRestore(view)
}

// listNames returns up to maxReported of the names, and their total count.
func listNames(names []string) (listed []string, count int) {
	return names[:min(len(names), maxReported)], len(names)
}

// decodeReport decodes the leader's response to a restore.
func decodeReport(body []byte) (report apitype.RestoreReport) {
	_ = json.Unmarshal(body, &report) // an unreadable report must not fail a completed restore
	return report
}
