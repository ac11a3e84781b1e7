package state

import (
	"bytes"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
)

// Upgraded returns a copy of cmd's log entry in the newest format, if the command has a better effect
// on v in that format. Otherwise it returns nil. The leader proposes the copy if all servers support
// it. The command thus works during an upgrade too, and a cluster without such commands can roll back.
func (v *View) Upgraded(entry []byte, cmd any, now time.Time) []byte {
	if !v.prefersProtocol14(cmd, now.UnixNano()) {
		return nil
	}
	entry = bytes.Clone(entry)
	entry[1] = formatProtocol14
	return entry
}

// prefersProtocol14 reports whether protocol 14 changes a command's effect. The command then records
// deleted tokens, stores a binding rule without parsing its selector, or checks the index of a prefix.
func (v *View) prefersProtocol14(cmd any, now int64) bool {
	switch c := cmd.(type) {
	case *acl.DeleteToken, *acl.Logout, *acl.DeleteAuthMethod, *acl.SetBindingRule:
		return true
	case *acl.Replicate: // also deletes a secondary datacenter's expired tokens
		return v.ACL.HasUnexpired(now, c.Import.DeleteTokens...)
	case *migration.Import:
		return v.ACL.HasUnexpired(now, c.ACL.DeleteTokens...)
	case *health.Transaction:
		return c.Unchanged != nil
	}
	return false
}
