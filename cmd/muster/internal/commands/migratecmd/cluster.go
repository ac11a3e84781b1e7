package migratecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
)

// member is a member of a gossip pool.
type member struct {
	Name   string
	Status int
	Tags   struct {
		Role       string `json:"role"`
		ID         string `json:"id"`
		Datacenter string `json:"dc"`
		ACLs       string `json:"acls"`
		Build      string `json:"build"`
	}
}

// These constants are values of member.Status. Higher values mean that the member has left or
// failed. Zero means that there is no such member.
const (
	memberAlive   = 1
	memberLeaving = 2
)

func (m member) live() bool     { return m.Status == memberAlive || m.Status == memberLeaving }
func (m member) dead() bool     { return m.Status > memberLeaving }
func (m member) isServer() bool { return m.Tags.Role == "consul" }

// cluster describes the Consul or the Muster cluster, based on its member list.
type cluster struct {
	members       map[string]member // by name in lower case
	servers       []string          // sorted IDs of live servers
	datacenter    string
	acls          bool
	defaultPolicy string // the default ACL policy; empty if not reported
	// old is true if any server runs a version before Consul 1.21. Such a server may filter lists
	// by ACLs without saying so, and may not know newer fields.
	old bool
}

func (c *client) readCluster(ctx context.Context) (cluster, error) {
	var members []member
	header, err := c.do(ctx, http.MethodGet, "agent/members", nil, &members, 0)
	switch status := statusOf(err); {
	case c.isConsul && (status == http.StatusOK || status == http.StatusNotFound):
		return cluster{}, refuse("-from does not point to a Consul agent: %v", err)
	case err != nil:
		return cluster{}, err
	case len(members) == 0:
		return cluster{}, c.permissionError("the member list is empty")
	}
	out := cluster{members: map[string]member{}, defaultPolicy: header.Get("X-Consul-Default-ACL-Policy")}
	for _, m := range members {
		if name := strings.ToLower(m.Name); !out.members[name].live() {
			out.members[name] = m
		}
		if m.isServer() && m.live() {
			var major, minor int
			_, _ = fmt.Sscanf(m.Tags.Build, "%d.%d", &major, &minor) // an unknown version counts as old
			out.old = out.old || major < 1 || (major == 1 && minor < 21)
			out.servers, out.datacenter = append(out.servers, m.Tags.ID), m.Tags.Datacenter
			out.acls = out.acls || m.Tags.ACLs == "1"
		}
	}
	if len(out.servers) == 0 {
		return out, fmt.Errorf("the %s agent lists no live server: it has not joined a cluster, or the token lacks rights", c)
	}
	slices.Sort(out.servers)
	return out, nil
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// checkSame verifies that c is still the same Consul cluster. It returns an error if servers is not
// empty and c has none of those server IDs.
func (c *cluster) checkSame(servers []string) error {
	if len(servers) == 0 || overlap(c.servers, servers) {
		return nil
	}
	return refuse("-from points to a different cluster: it shares no server ID with the source of the previous pass (%s, previously %s)",
		strings.Join(c.servers, ", "), strings.Join(servers, ", "))
}

// checkToken returns an error if Consul might silently omit objects from lists because of the
// token's permissions.
func (c *client) checkToken(ctx context.Context, consul cluster) error {
	if !consul.acls {
		return nil
	}
	if !c.pool.HasToken {
		return c.permissionError("ACLs are enabled, but no token was given")
	}
	var self consulToken
	if _, err := c.get(ctx, "acl/token/self", &self); err != nil {
		return err
	}
	if self.AccessorID == acl.AnonymousAccessor {
		return c.permissionError("it is the anonymous token")
	}
	if consul.old && (len(self.Roles) > 0 || len(self.Policies) != 1 || self.Policies[0].ID != acl.GlobalManagement) {
		return c.permissionError("before Consul 1.21, it must have only the policy global-management and no roles")
	}
	return nil
}

// agentSelf is the response of agent/self.
type agentSelf struct {
	Config      struct{ NodeName, Datacenter, PrimaryDatacenter string }
	DebugConfig struct {
		ACLDefaultPolicy, DNSDomain, DNSAltDomain string
		DNSAddrs                                  []string
	}
	Stats struct {
		Raft struct {
			LastIndex uint64 `json:"last_log_index,string"`
		} `json:"raft"`
	}
}

func (s *agentSelf) isSecondary() bool {
	return s.Config.PrimaryDatacenter != "" && s.Config.PrimaryDatacenter != s.Config.Datacenter
}

// checkSettings returns an error if the two clusters' configurations are incompatible. It runs
// before the first pass of a migration.
func (p *pass) checkSettings(ctx context.Context) error {
	var self agentSelf
	if _, err := p.consul.get(ctx, "agent/self", &self); err != nil && statusOf(err) != http.StatusNotFound {
		return err
	}
	p.raftIndex = self.Stats.Raft.LastIndex
	from, to := &p.source.cluster, &p.target.cluster
	switch policy := cmp.Or(from.defaultPolicy, self.DebugConfig.ACLDefaultPolicy, "unknown"); {
	case overlap(from.servers, to.servers):
		return refuse("-from and -http-addr point to the same cluster")
	case from.datacenter != to.datacenter:
		return refuse("the setting datacenter must be equal, but is %q in Consul and %q in Muster", from.datacenter, to.datacenter)
	case from.acls != to.acls:
		return refuse("the setting acl.enabled must be equal, but is %t in Consul and %t in Muster", from.acls, to.acls)
	case from.acls && policy != to.defaultPolicy:
		return refuse("the setting acl.default_policy must be equal, but is %s in Consul and %s in Muster", policy, to.defaultPolicy)
	}
	theirs, err := p.consul.gossipKeys(ctx)
	if err != nil {
		return err
	}
	ours, err := p.muster.gossipKeys(ctx)
	const advice = ", so their gossip pools could merge; set encrypt in Muster to a new key from muster keygen"
	switch {
	case err != nil:
		return err
	case len(theirs)+len(ours) == 0:
		return refuse("neither Consul nor Muster has a gossip key" + advice)
	case overlap(theirs, ours):
		return refuse("Consul and Muster have a gossip key in common" + advice)
	}
	return nil
}

// checkReplication finds out whether Muster's datacenter is a secondary, and refuses the settings
// with which Consul's tokens would not work there.
func (p *pass) checkReplication(ctx context.Context) error {
	if !p.source.acls {
		return nil
	}
	var self agentSelf
	if _, err := p.muster.get(ctx, "agent/self", &self); err != nil {
		return err
	}
	p.secondary = self.isSecondary()
	stores, err := p.muster.storesACLs(ctx)
	if err == nil && stores != p.source.storesACLs {
		return refuse("only one side can store local tokens; the settings primary_datacenter and acl.enable_token_replication must be equal in Consul and Muster")
	}
	return err
}

func (c *client) gossipKeys(ctx context.Context) (keys []string, err error) {
	var pools []struct{ Keys map[string]int }
	_, err = c.get(ctx, "operator/keyring?local-only=true", &pools)
	if err != nil && strings.Contains(strings.ToLower(err.Error()), "keyring is empty") {
		return nil, nil
	}
	for _, pool := range pools {
		keys = slices.AppendSeq(keys, maps.Keys(pool.Keys))
	}
	return keys, err
}
