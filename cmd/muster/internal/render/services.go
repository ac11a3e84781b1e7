package render

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"
	"golang.org/x/sync/errgroup"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/catalog"
)

// statusFilters are the words of a service's filter.
var statusFilters = []string{api.HealthPassing, api.HealthWarning, api.HealthCritical, api.HealthMaint, api.HealthAny}

// parseService parses the arguments of the function "service".
func parseService(arguments []string) (q query, statuses []string, err error) {
	rest, filter, _ := strings.Cut(strings.Join(arguments, "|"), "|")
	rest, q.datacenter, _ = strings.Cut(rest, "@")
	if q.name = rest; strings.Contains(rest, ".") {
		q.tag, q.name, _ = strings.CutLast(rest, ".")
	}
	// consul-template has further options after those two characters.
	if q.name == "" || strings.ContainsAny(q.name+q.datacenter, "~?") {
		return q, nil, fmt.Errorf("%q must have the form [TAG.]NAME[@DATACENTER][|FILTER]", strings.Join(arguments, "|"))
	}
	for status := range strings.SplitSeq(cmp.Or(filter, api.HealthPassing), ",") {
		if status = strings.TrimSpace(status); !slices.Contains(statusFilters, status) {
			return q, nil, fmt.Errorf("the filter %q must be a list of %s", filter, strings.Join(statusFilters, ", "))
		}
		statuses = append(statuses, status)
	}
	q.kind, q.passing = watch.Service, slices.Equal(statuses, []string{api.HealthPassing})
	return q, statuses, nil
}

func (r *round) service(arguments ...string) (instances []Instance, err error) {
	q, statuses, err := parseService(arguments)
	if err != nil {
		return nil, err
	}
	found, err := r.data.get(r.ctx, q)
	if err != nil {
		return nil, err
	}
	largest := maxWeight
	for _, in := range found.instances {
		// The agent has applied the filter "passing". Evaluating the checks again would drop the
		// instances of a service that fails open.
		matches := q.passing || slices.Contains(statuses, api.HealthAny) || slices.Contains(statuses, in.Status) ||
			(in.failOpen && slices.Contains(statuses, api.HealthPassing))
		if matches && !in.drained {
			instances, largest = append(instances, in), max(largest, in.Weight)
		}
	}
	for i, in := range instances {
		instances[i].Weight = max(1, int(math.Round(float64(in.Weight)*maxWeight/float64(largest))))
	}
	return instances, nil
}

func (r *round) services() ([]Service, error) {
	found, err := r.data.get(r.ctx, query{kind: watch.Services})
	if err != nil {
		return nil, err
	}
	return found.services, nil
}

func byTag(instances []Instance) map[string][]Instance {
	tagged := map[string][]Instance{}
	for _, in := range instances {
		for _, tag := range slices.Compact(slices.Sorted(slices.Values(in.Tags))) {
			tagged[tag] = append(tagged[tag], in)
		}
	}
	return tagged
}

// lookupHost resolves a host name. Tests replace it.
var lookupHost = net.DefaultResolver.LookupNetIP

// resolved returns the instances whose Address it can turn into an IP address, with brackets around
// IPv6. Such an address cannot add directives to a file, or make a proxy reject the whole file.
func (r *round) resolved(instances []Instance) (usable []Instance, err error) {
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
			addresses[i] = ip
		default:
			lookups.Go(func() error {
				addresses[i], faults[i] = resolve(r.ctx, in.Address)
				return nil
			})
		}
	}
	_ = lookups.Wait() // the errors are in faults
	var outage error
	for i, in := range instances {
		if faults[i] != nil {
			if failed, ok := errors.AsType[*net.DNSError](faults[i]); ok && !failed.IsNotFound {
				outage = failed
			}
			r.log.once(warning, in.Node+" "+in.ID+" "+in.Address, fmt.Sprintf("Warning: omitting the instance %q on %q: %v", in.ID, in.Node, faults[i]))
			continue
		}
		if in.Address = addresses[i].Unmap().WithZone("").String(); strings.Contains(in.Address, ":") {
			in.Address = "[" + in.Address + "]"
		}
		usable = append(usable, in)
	}
	if usable == nil { // an outage of the name server must not empty a proxy
		return nil, outage
	}
	return usable, nil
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
	return slices.MinFunc(found, func(a, b netip.Addr) int { return a.Unmap().Compare(b.Unmap()) }), nil
}
