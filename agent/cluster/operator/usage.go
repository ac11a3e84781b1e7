package operator

import (
	"cmp"
	"context"
	"sync"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Usage counts the registrations in the requested datacenter. If global is true, it also includes
// every other datacenter that responds. The returned metadata always belongs to the requested
// datacenter.
func (o *Operator) Usage(ctx context.Context, r mvcc.ReadOptions, global bool) (map[string]apitype.Usage, mvcc.Meta, error) {
	if !mvcc.IsRemote(r.Datacenter, o.Servers.Datacenter) {
		r.Datacenter = ""
	}
	first := cmp.Or(r.Datacenter, o.Servers.Datacenter)
	u, meta, err := o.usage(ctx, r)
	if err != nil {
		return nil, meta, err
	}
	all := map[string]apitype.Usage{first: u}
	if !global {
		return all, meta, nil
	}
	var mu sync.Mutex
	var reads sync.WaitGroup
	for _, name := range o.Remote.Datacenters(ctx) {
		if name == first {
			continue
		}
		reads.Go(func() {
			if u, _, err := o.usage(ctx, mvcc.ReadOptions{Datacenter: name, Token: r.Token, Mode: r.Mode, MaxStale: r.MaxStale}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				all[name] = u
			}
		})
	}
	reads.Wait()
	return all, meta, nil
}

func (o *Operator) usage(ctx context.Context, r mvcc.ReadOptions) (apitype.Usage, mvcc.Meta, error) {
	u, meta, err := apitype.Read[*state.UsageCounts](ctx, o.Store, r, &state.Usage{})
	if err != nil {
		return apitype.Usage{}, meta, err
	}
	return apitype.Usage{
		Nodes: u.Nodes, Services: u.Services, Instances: u.ServiceInstances, Billable: u.BillableServiceInstances, Connect: u.ConnectServiceInstances,
	}, meta, nil
}
