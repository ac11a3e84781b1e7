package catalogcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
)

// previousTimeout is the timeout for reading the instance that a registration would replace. It
// limits how long that read can delay the registration.
const previousTimeout = 3 * time.Second

// existingInstance returns the existing instance that r would replace, or nil if there is none. It
// also returns nil after an error, because the registration must proceed even if this read fails.
func existingInstance(agent *api.Agent, r *registration) *api.AgentService {
	ctx, cancel := context.WithTimeout(context.Background(), previousTimeout)
	defer cancel()
	_, found, err := agent.AgentHealthServiceByIDOpts(cmp.Or(r.ID, r.Name), (&api.QueryOptions{Token: r.token}).WithContext(ctx))
	if err != nil || found == nil {
		return nil
	}
	return found.Service
}

// reportReplacement prints a warning if the registration r has changed the address, socket, port or
// tags of an existing instance. previous is that instance, or nil if there was none.
func reportReplacement(w io.Writer, previous *api.AgentService, r *registration) {
	if previous == nil {
		return
	}
	stored := catalog.Service{Address: r.Address}
	stored.TrimAddresses()
	var changes []string
	if previous.Address != stored.Address {
		changes = append(changes, fmt.Sprintf("the address from %q to %q", previous.Address, stored.Address))
	}
	if previous.SocketPath != r.SocketPath {
		changes = append(changes, fmt.Sprintf("the socket from %q to %q", previous.SocketPath, r.SocketPath))
	}
	if previous.Port != r.Port {
		changes = append(changes, fmt.Sprintf("the port from %d to %d", previous.Port, r.Port))
	}
	if before, after := portsText(previous.Ports), portsText(r.Ports); before != after {
		changes = append(changes, fmt.Sprintf("the named ports from %q to %q", before, after))
	}
	// With EnableTagOverride, other clients may change the tags in the catalog. The tags can then
	// differ even though the definition is unchanged.
	isOverridden := previous.EnableTagOverride && r.EnableTagOverride
	if !isOverridden && !slices.Equal(slices.Sorted(slices.Values(previous.Tags)), slices.Sorted(slices.Values(r.Tags))) {
		changes = append(changes, fmt.Sprintf("the tags from %q to %q", previous.Tags, r.Tags))
	}
	if len(changes) > 0 {
		fmt.Fprintf(w, "Warning: replaced the instance %q, which changed %s\n", previous.ID, strings.Join(changes, " and "))
		fmt.Fprintln(w, `A second instance needs its own ID (-id, or id in a file). To change only a weight, use "muster traffic set".`)
	}
}
