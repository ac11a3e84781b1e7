package prepared

import "github.com/muster-sd/muster/catalog/acl"

// NamePrefixMatch is the type of template that answers to all names that begin with its own.
const NamePrefixMatch = "name_prefix_match"

// Query is how a service is looked up. Queries that a table returned are shared: nobody may
// write to them. Nil and empty lists are told apart.
type Query struct {
	ID string `codec:"ID"`
	// Name is unique, ignoring letter case. A query without one is found by its ID.
	Name string `codec:"Name"`
	// Session is the session that the query ends with, or empty.
	Session string `codec:"Session"`
	// Token decides what the answers show, instead of that of who asks, or is empty.
	Token    acl.Secret `codec:"Token"`
	Template Template   `codec:"Template"`
	Service  Service    `codec:"Service"`
	// TTL is how long DNS answers may be kept, as the client wrote it, or empty.
	TTL string `codec:"TTL"`
	// CreateIndex and ModifyIndex are the Raft indexes of the query's creation and of its last
	// change.
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// Template makes one query answer to many names.
type Template struct {
	// Type is [NamePrefixMatch], or empty if the query is no template.
	Type string `codec:"Type"`
	// Regexp takes names apart for ${match(N)}.
	Regexp string `codec:"Regexp"`
	// RemoveEmptyTags drops the tags of which nothing is left.
	RemoveEmptyTags bool `codec:"RemoveEmptyTags"`
}

// Service says which instances of a service a query finds, and in which order.
type Service struct {
	Service        string            `codec:"Service"`
	Failover       Failover          `codec:"Failover"`
	OnlyPassing    bool              `codec:"OnlyPassing"`
	IgnoreCheckIDs []string          `codec:"IgnoreCheckIDs"`
	Near           string            `codec:"Near"`
	Tags           []string          `codec:"Tags"` // those that begin with "!" an instance must not have
	NodeMeta       map[string]string `codec:"NodeMeta"`
	ServiceMeta    map[string]string `codec:"ServiceMeta"`
	Connect        bool              `codec:"Connect"`
	SamenessGroup  string            `codec:"SamenessGroup"`
	Peer           string            `codec:"Peer"`
	IncludeAll     bool              `codec:"IncludeAll"`
}

// Failover says where else to look if nothing is found here.
type Failover struct {
	NearestN            int      `codec:"NearestN"`
	Datacenters         []string `codec:"Datacenters"`
	Targets             []Target `codec:"Targets"`
	SkipLocalDatacenter bool     `codec:"SkipLocalDatacenter"`
}

// Target is a place to look at.
type Target struct {
	Datacenter string `codec:"Datacenter"`
	Peer       string `codec:"Peer"`
	Partition  string `codec:"Partition"`
	Namespace  string `codec:"Namespace"`
}

// Named reports whether the query has a name, which permissions are for. The template for all
// names has the empty one.
func (q *Query) Named() bool { return q.Name != "" || q.Template.Type != "" }

// Mark is an index row: the Raft index of the last change of what Name names.
type Mark struct {
	Name  string `codec:"Name"`
	Index uint64 `codec:"Index"`
}

// Lookup asks for the query with an ID. The answer is a *[Query], nil if there is none.
type Lookup struct {
	ID string `codec:"ID"`
}

// List asks for all queries. The answer is an []*[Query], ordered by ID.
type List struct{}

// Explain asks for the query that an ID or a name leads to, with its template filled in. The
// answer is a *[Query], nil if there is none.
type Explain struct {
	Name string `codec:"Name"`
}

// Execute carries out the query that an ID or a name leads to. The answer is a *[Found], nil if
// there is no such query.
type Execute struct {
	Name string `codec:"Name"`
	// Near is what counts instead of the query's own, unless it is empty.
	Near string `codec:"Near"`
	// Agent is the node that "_agent" stands for, and Address the one whose node "_ip" stands for.
	Agent   string `codec:"Agent"`
	Address string `codec:"Address"`
	// Connect is whether only instances of a service mesh are wanted.
	Connect bool `codec:"Connect"`
	// Failover allows a result from another datacenter. Agents of earlier releases do not set it,
	// because they would report that result as local.
	Failover bool `codec:"Failover,omitempty"`
}
