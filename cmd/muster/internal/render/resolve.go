package render

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/muster-sd/muster/catalog"
)

// lookupHost resolves a host name. Tests replace it.
var lookupHost = net.DefaultResolver.LookupNetIP

// resolved returns the instances whose Address it can turn into an IP address, with brackets around
// IPv6. Such an address cannot add directives to a file, or make a proxy reject the whole file.
func (r *round) resolved(instances []Instance) (usable []Instance, err error) {
	addresses, faults := r.addressesOf(instances)
	if err := r.ctx.Err(); err != nil { // the lookups were canceled
		return nil, err
	}
	var outage error
	for i, in := range instances {
		address, fault := addresses[i], faults[i]
		if failed, ok := errors.AsType[*net.DNSError](fault); ok && !failed.IsNotFound {
			r.unresolved, outage = true, failed
			if last, ok := r.lastHosts[in.Address]; ok {
				address, fault = last, nil
			}
		}
		if fault == nil && address.IsUnspecified() { // HAProxy would connect to itself
			fault = fmt.Errorf("its address is %v", address)
		}
		if fault != nil {
			r.log.once(warning, in.Node+" "+in.ID+" "+in.Address, fmt.Sprintf("Warning: omitting the instance %q on %q: %v", in.ID, in.Node, fault))
			continue
		}
		r.hosts[in.Address] = address
		if in.Address = address.String(); address.Is6() {
			in.Address = "[" + in.Address + "]"
		}
		usable = append(usable, in)
	}
	if usable == nil { // an outage of the name server must not empty a proxy
		return nil, outage
	}
	return usable, nil
}

// addressesOf returns for each instance either its IP address, or the reason why it has none.
func (r *round) addressesOf(instances []Instance) ([]netip.Addr, []error) {
	addresses, faults := make([]netip.Addr, len(instances)), make([]error, len(instances))
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	for i, in := range instances {
		ip, fault := catalog.ParseAddress(in.Address)
		switch {
		case in.Port < 1 || in.Port > math.MaxUint16:
			faults[i] = errors.New("it has no valid port")
		case fault != "" || ip.Zone() != "": // a zone can be any text
			faults[i] = fmt.Errorf("its address %.80q is neither an IP address nor a host name", in.Address)
		case ip.IsValid():
			addresses[i] = ip.Unmap()
		default:
			lookups.Go(func() error {
				addresses[i], faults[i] = resolve(r.ctx, in.Address)
				return nil
			})
		}
	}
	_ = lookups.Wait() // the errors are in faults
	return addresses, faults
}

// resolve returns the lowest address of a host, which is an IPv4 address if the host has any. The
// result does not depend on the order of the answers, which would change the file in every round.
func resolve(ctx context.Context, host string) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := lookupHost(ctx, "ip", host)
	if err != nil {
		return netip.Addr{}, err
	}
	return slices.MinFunc(found, func(a, b netip.Addr) int { return a.Unmap().Compare(b.Unmap()) }).Unmap().WithZone(""), nil
}
