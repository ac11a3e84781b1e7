package snapshotcmd

import (
	"context"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/state"
)

// tokenWarning returns a warning about the ACL tokens that a restore would invalidate, or "". It
// uses only the snapshot's metadata, because the snapshot may be a stream that cannot be read
// twice. It returns "" if the tokens cannot be looked up, as when ACLs are disabled.
func tokenWarning(ctx context.Context, client *api.Client, meta state.SnapshotFileMeta, foreign bool) string {
	if meta.At.IsZero() {
		return "" // the file is invalid, and the servers will reject it
	}
	ctx, cancel := context.WithTimeout(ctx, selfTimeout)
	defer cancel()
	q := (&api.QueryOptions{}).WithContext(ctx)
	self, _, err := client.ACL().TokenReadSelf(q)
	switch {
	case err != nil:
		return ""
	case foreign:
		return "the restore replaces all ACL tokens with those of another cluster. Your token, and the agent, DNS and service tokens, " +
			"will stop working unless that cluster had the same secrets. You will need its management token."
	case self.CreateIndex > meta.Index:
		return "your ACL token is newer than the snapshot. Unless the summary lists it as kept, the restore deletes it, " +
			"and you will need a management token from that time."
	}
	tokens, _, _ := client.ACL().TokenList(q)
	var newer []*api.ACLTokenListEntry
	for _, token := range tokens {
		if token.CreateIndex > meta.Index {
			newer = append(newer, token)
		}
	}
	if len(newer) == 0 {
		return ""
	}
	return fmt.Sprintf("the restore deletes the ACL tokens that are newer than the snapshot: %d of %d, including %s (%q).",
		len(newer), len(tokens), newer[0].AccessorID, newer[0].Description)
}
