package secondary

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/state"
)

// The function changesGlobal must classify every ACL command. If it overlooked one, a secondary
// datacenter would apply that command to its own copy of the primary's objects.
func TestEveryACLCommandHasAnOwner(t *testing.T) {
	local := strings.Fields("SetAuthMethod DeleteAuthMethod SetBindingRule DeleteBindingRule Login " + // each datacenter has its own objects of these kinds
		"Bootstrap " + // rejected by Router.unsupported
		"Install DeleteExpired Replicate DescribeReplication SyncReplication ResetReplication") // tasks of the local leader
	table := state.NewMachine().View().ACL
	for _, cmd := range state.Commands() {
		name, isACL := strings.CutPrefix(fmt.Sprintf("%T", cmd), "*acl.")
		if got, want := changesGlobal(table, cmd), isACL && !slices.Contains(local, name); got != want {
			t.Errorf("%T: changesGlobal is %t; handle it there, or list it here", cmd, got)
		}
	}
}
