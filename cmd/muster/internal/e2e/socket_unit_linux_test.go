package e2e

import (
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// wildcardSocketUnit is a script that passes the agent one socket for all IPv4 addresses and one for
// ::1, as a socket unit does. It reloads the agent through each of them.
const wildcardSocketUnit = `set -e
ip link set lo up
systemd-socket-activate -l 0.0.0.0:8500 -l '[::1]:8500' \
	"$MUSTER" agent -dev -hcl='addresses { http = "0.0.0.0 ::1" }' > agent.log 2>&1 &
until "$MUSTER" members > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done
for address in 127.0.0.2 '[::1]'; do
	"$MUSTER" reload -http-addr="$address:8500" > /dev/null
	echo "$address"
done
`

// The agent cannot bind a wildcard address beside another address itself, but a socket unit can.
// Such a configuration worked in 0.14, so the agent must not refuse it.
func TestSocketUnitWithAWildcard(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	if got := runInNamespaces(t, wildcardSocketUnit, "systemd-socket-activate"); got != "127.0.0.2 [::1]" {
		t.Errorf("got %s", got)
	}
}
