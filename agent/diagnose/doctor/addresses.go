package doctor

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/text/shell"
)

// checkAddresses reports instances with invalid addresses, once for each service. It reads the catalog, because
// shared and external nodes have no agent that could report them.
func (f *findings) checkAddresses(ctx context.Context, v *state.View) {
	reported := map[string]bool{}
	instances, _ := v.Catalog.Instances(&catalog.Instances{}, nil)
	for _, in := range first(instances, maxRows) {
		n, s := in.Node, in.Service
		if ctx.Err() != nil {
			f.skip(checkRegistration, "Not all addresses were examined in time.")
			return
		}
		faults := registration.AddressFaults(n, s)
		if len(faults) == 0 || reported[s.Name] || !f.sees(acl.Node, n.Name) || !f.sees(acl.Service, s.Name) {
			continue
		}
		reported[s.Name] = true
		f.add(apitype.Finding{Kind: kindInvalidAddress.code, Node: n.Name, Service: s.Name,
			Summary: fmt.Sprintf("Instance %s of service %s on %s has an invalid address: %s.", shorten(s.ID), shorten(s.Name), n.Name, faults[0]),
			Fix:     "Register it again with a valid address. Other instances of the service may have the same mistake.",
			Command: "muster why " + shell.Operand(s.Name)})
	}
}
