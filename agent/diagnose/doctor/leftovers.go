package doctor

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

// checkLeftovers adds notes about stored data that may have been forgotten, such as duplicate
// instances, nodes without an agent, and locks without a TTL. They are not warnings, because all of
// these can be intended. It skips the nodes in bridged, which bridges maintain.
func (f *findings) checkLeftovers(ctx context.Context, v *state.View, bridged map[string]bool) {
	type endpoint struct {
		service, host string
		port          int
	}
	seen, count := map[endpoint]*catalog.Service{}, 0
	nodes, _ := v.Catalog.Nodes(&catalog.Nodes{}, nil)
	for _, n := range nodes {
		if ctx.Err() != nil || count >= maxRows || bridged[n.Name] || !f.mayRead(acl.Node, n.Name) {
			continue
		}
		if c := v.Health.Check(n.Name, health.NodeMaintenance); c != nil {
			f.note(checkMember, `Node %s is in maintenance mode (%s). "muster maint -disable" there ends it.`, n.Name, shorten(c.Notes))
		}
		var services []string
		detail, _ := v.Catalog.NodeServices(&catalog.NodeServices{Node: n.Name}, nil)
		failed := failedContainers(v.Health, n.Name)
		for _, s := range detail.Services {
			if count++; count > maxRows || failed[s.ID] || !f.mayRead(acl.Service, s.Name) {
				continue
			}
			at := endpoint{s.Name, cmp.Or(s.Address, n.Address), s.Port}
			if other := seen[at]; other != nil && s.Port != 0 {
				f.note(checkRegistration, `Service %s has duplicate instances at %s: %s on %s, and %s on %s. Remove an orphaned one with "muster services deregister -id=ID" on its node, and use a stable ID.`,
					shorten(s.Name), shorten(net.JoinHostPort(at.host, strconv.Itoa(s.Port))), shorten(other.ID), other.Node, shorten(s.ID), s.Node)
			}
			seen[at], services = s, append(services, s.Name)
		}
		if services != nil && v.Health.Check(n.Name, health.SerfHealth) == nil && !v.Shared.Has(n.Name) {
			f.note(checkMember, "Node %s is in the catalog without an agent, so Muster neither checks nor removes its instances of %s. If it is gone, send PUT /v1/catalog/deregister.",
				n.Name, shorten(nameList(services)))
		}
	}
	f.checkLocks(v)
	f.checkQueries(v)
}

// checkLocks looks for sessions that would survive their application, because they have neither a
// short TTL nor a health check beyond the node's liveness. It adds a note for each lock that such a
// session holds, and for each node with many such sessions.
func (f *findings) checkLocks(v *state.View) {
	sessions, _ := v.Sessions.List(&session.List{}, nil)
	endless, counts := map[string]string{}, map[string]int{}
	for _, s := range first(sessions, maxRows) {
		ttl, _ := time.ParseDuration(s.TTL)
		checked := len(s.ServiceChecks) > 0 || strings.ReplaceAll(strings.Join(s.Checks, "")+strings.Join(s.NodeChecks, ""), health.SerfHealth, "") != ""
		if (ttl == 0 || ttl >= orphanAge) && !checked && f.mayRead(acl.Session, s.Node) {
			endless[s.ID] = s.Node
			counts[s.Node]++
		}
	}
	for node, count := range counts {
		if count >= manySessions {
			f.note(checkSession, "Node %s has %d sessions with no TTL or a long one, so an application may leak them. Destroy those whose application is gone, which releases their locks, and create sessions with a short TTL.", node, count)
		}
	}
	locks, _ := v.KV.Locks(nil)
	for _, l := range locks {
		if node := endless[l.Session]; node != "" && f.mayRead(acl.Key, l.Key) {
			f.note(checkSession, "Key %q is locked by a session of %s with no TTL or a long one, so the lock outlives its holder. If that is gone, send PUT /v1/session/destroy/%s.",
				shorten(l.Key), node, l.Session)
		}
	}
}

// checkQueries adds a note for each prepared query whose token is invalid, or whose service has no
// instance in this datacenter.
func (f *findings) checkQueries(v *state.View) {
	queries, _ := v.Prepared.List(nil)
	for _, q := range first(queries, maxRows) {
		if q.Name == "" || !f.readsAll() {
			continue
		}
		if q.Token != "" && f.caller != nil {
			if _, err := v.ACL.Authorizer(q.Token, time.Now().UnixNano(), acl.Scope{Datacenter: f.datacenter}); err != nil {
				f.note(checkToken, "Prepared query %s has a token that this datacenter does not store. If it was deleted or has expired, update the query.", shorten(q.Name))
			}
		}
		if q.Template.Type == "" && !v.Catalog.HasInstance(q.Service.Service, "") {
			f.note(checkService, "Prepared query %s names the service %s, which has no instance in this datacenter. Correct the query, or register the service.", shorten(q.Name), shorten(q.Service.Service))
		}
	}
}
