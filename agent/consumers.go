package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/internal/consumers"
	"github.com/muster-sd/muster/agent/internal/route"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// newConsumers returns the component that records the clients of each service, and collects those records.
// local is nil on a client agent.
func newConsumers(g *gossipLayer, calls *callLayer, local *replica.Store, st *store.Store) *consumers.Surveyor {
	var identify consumers.Identify
	if access := st.Access(); access != nil {
		identify = func(ctx context.Context, token, service string) (accessor string, denied bool) {
			client, err := access.Asker(ctx, token)
			if err != nil {
				return "", mvcc.CodeOf(err) == mvcc.Denied
			}
			return client.Accessor, service != "" && client.Check(acl.Service, service, acl.Read) != nil
		}
	}
	c := consumers.Config{
		Table: consumers.NewTable(identify), Inbox: g.consumerQuestions, Members: g.members, Access: st.Access(),
		Router: route.Router{Servers: calls.forward, Remote: calls.remote},
	}
	if local != nil {
		c.Replica, c.Readers = local, consumers.NewReaders()
	}
	return consumers.NewSurveyor(c)
}
