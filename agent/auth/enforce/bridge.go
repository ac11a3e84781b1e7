package enforce

import (
	"fmt"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
)

// checkBridgeToken rejects a bridge definition whose ACL token is invalid, or is missing although
// the bridge needs one. If such a definition replaced a working one, the bridge would stop updating
// its instances, or would deregister them.
func (r *Enforcer) checkBridgeToken(v *state.View, d *bridge.Definition) error {
	switch a, err := r.caller(v, string(d.Token)); {
	case err != nil:
		return &mvcc.Error{Code: mvcc.Invalid, Text: "the bridge's token does not exist or has expired"}
	case d.Format == bridge.Kubernetes:
		if !a.AllowsAnyBelow(acl.Service, "", acl.Write) {
			return &mvcc.Error{Code: mvcc.Invalid, Text: "the bridge's token lacks service:write on any service; set -bridge-token-file or the field Token"}
		}
	case d.Token == "" && !a.AllowsAnyBelow(d.Resource(), d.Prefix(), acl.Read):
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
			"the bridge needs its own token, because the anonymous token may not read below %q; set -bridge-token-file or the field Token", d.Path)}
	}
	return nil
}
