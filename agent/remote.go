package agent

import (
	"context"
	"crypto/tls"
	"strings"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/remote"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// openRemote sets up the routing of requests to other datacenters.
func (a *Agent) openRemote() error {
	if !a.config.Server {
		a.remote = remote.Through(a.forward)
		return nil
	}
	a.gateway = remote.NewGateway(remote.Config{
		Datacenter: a.config.Datacenter, Pool: a.wan, Connect: a.connectRemote, Count: a.telemetry.Count, Logger: a.part("server.wan"),
		LocalToken: func(secret string) bool { return a.machine.View().ACL.IsLocal(acl.Secret(secret)) },
	})
	a.undo.push("connections to other datacenters", a.gateway.Close)
	a.remote = a.gateway.Router
	return nil
}

// connectRemote returns a client for the servers of another datacenter.
func (a *Agent) connectRemote(datacenter string, resolve func(id string) (string, error)) remote.Client {
	secure := func() *tls.Config {
		c := a.certs.Outgoing()
		if c != nil && c.ServerName != "" { // verify_server_hostname
			c = c.Clone()
			c.ServerName = "server." + datacenter + "." + strings.TrimSuffix(a.config.Domain, ".")
		}
		return c
	}
	return rpc.NewClient(rpc.ClientConfig{
		ID: a.id, Cluster: a.cluster.ID, Resolve: resolve, Dial: a.network.Dial, TLS: secure, Remote: true,
		Logger: a.part("server.wan").With("datacenter", datacenter),
	})
}

// withRemote returns an RPC handler that also forwards requests to other datacenters.
func (a *Agent) withRemote(local rpc.Handler) rpc.Handler {
	return &remote.Handler{Gateway: a.gateway, Local: local, Ready: func() bool {
		_, known := a.node.Leader()
		return known && a.replica.Trusted() == nil
	}}
}

// remoteAPI implements [api.Remote].
type remoteAPI struct {
	forward.Reader
	router *remote.Router
}

// FireEvent broadcasts an event in another datacenter.
func (r remoteAPI) FireEvent(ctx context.Context, o mvcc.WriteOptions, e api.Event) (*api.Event, error) {
	return r.router.FireEvent(ctx, o, e)
}

func (a *Agent) remoteForHTTP() api.Remote {
	return remoteAPI{forward.NewCopies(a.undo.context("cache of other datacenters"), a.store, &a.copied), a.remote}
}

// authorizeEvent checks event:write for an event from another datacenter.
func (a *Agent) authorizeEvent(ctx context.Context, token, name string) error {
	return a.authorizeRemote(ctx, token, acl.Event, name, acl.Write)
}

// authorizeRemote checks a request from another datacenter that does not go through the store.
func (a *Agent) authorizeRemote(ctx context.Context, token string, resource acl.Resource, name string, want acl.Access) error {
	if a.store.Access() == nil {
		return nil
	}
	caller, err := a.store.Access().Asker(ctx, token)
	if err != nil {
		return err
	}
	return caller.Check(resource, name, want)
}
