package wan

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Federation serves the requests that span all datacenters, on servers and client agents.
type Federation struct {
	Pool *Pool
	// Local calls the server of this datacenter with a node ID; see forward.Store.
	Local interface {
		Call(ctx context.Context, id string, call []byte) ([]byte, error)
	}
	// Remote calls a server of o.Datacenter; see remote.Router.
	Remote interface {
		Call(ctx context.Context, o mvcc.ReadOptions, m method.Method, server string, body []byte) ([]byte, error)
	}
	// ACLs checks the token of a keyring request from another datacenter; see store.Store.
	ACLs interface {
		AuthorizeRemote(ctx context.Context, token string, resource acl.Resource, name string, want acl.Access) error
	}
}

var _ apitype.Federation = (*Federation)(nil)

// Coordinates returns every known datacenter with the WAN coordinates of its servers. An agent that
// is not in the WAN pool asks a local server that is. If there is no such server, the result has
// only the local datacenter.
func (f *Federation) Coordinates(ctx context.Context) ([]apitype.DatacenterCoordinates, error) {
	if f.Pool.Err() == nil {
		return f.Pool.coordinates(), nil
	}
	var failures []error
	for _, m := range f.Pool.lan.Servers() {
		if !alive(m) || !Participates(m) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, directoryTimeout)
		body, err := f.Local.Call(attempt, m.ID, method.Coordinates.Request())
		cancel()
		if err == nil {
			var out []apitype.DatacenterCoordinates
			err = json.Unmarshal(body, &out)
			return out, err
		}
		failures = append(failures, fmt.Errorf("cannot get the datacenters from server %s: %w", m.Name, err))
	}
	if failures != nil {
		return nil, errors.Join(failures...)
	}
	return f.Pool.coordinates(), nil
}

// ServeCoordinates handles [method.Coordinates].
func (f *Federation) ServeCoordinates(_ context.Context, _ *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	return method.SendJSON(send, f.Pool.coordinates())
}

// coordinates returns the known datacenters with the coordinates of their servers. It omits servers
// that have not been probed yet.
func (p *Pool) coordinates() []apitype.DatacenterCoordinates {
	if p.gossip == nil {
		return []apitype.DatacenterCoordinates{{Datacenter: p.config.Datacenter}}
	}
	known := p.gossip.Coordinates()
	var out []apitype.DatacenterCoordinates
	for _, dc := range p.Datacenters() {
		var servers []catalog.Coordinate
		for _, s := range p.Servers(dc) {
			if at := known[s.wire.Name]; at != nil {
				c := catalog.Coordinate{Node: strings.TrimSuffix(s.Name, "."+dc), Height: at.Height, Adjustment: at.Adjustment, Error: at.Error}
				copy(c.Vec[:], at.Vec)
				servers = append(servers, c)
			}
		}
		slices.SortFunc(servers, func(a, b catalog.Coordinate) int { return strings.Compare(a.Node, b.Node) })
		out = append(out, apitype.DatacenterCoordinates{Datacenter: dc, Servers: servers})
	}
	return out
}
