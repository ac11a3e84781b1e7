package secondary

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/state/statetest"
)

// Every ACL command must be declared as global, or be listed here. A secondary datacenter would
// apply an overlooked command to its own copy of the primary's objects.
func TestEveryACLCommandHasAnOwner(t *testing.T) {
	local := strings.Fields("SetAuthMethod DeleteAuthMethod SetBindingRule DeleteBindingRule Login " + // each datacenter has its own objects of these kinds
		"Bootstrap " + // rejected by Router.unsupported
		"Install DeleteExpired Replicate DescribeReplication SyncReplication ResetReplication") // tasks of the local leader
	v := state.NewMachine().View()
	for _, cmd := range statetest.Commands() {
		name, isACL := strings.CutPrefix(fmt.Sprintf("%T", cmd), "*acl.")
		if got, want := state.ChangesGlobal(v, cmd), isACL && !slices.Contains(local, name); got != want {
			t.Errorf("%T: ChangesGlobal is %t; set global in its declaration, or list it here", cmd, got)
		}
	}
}
