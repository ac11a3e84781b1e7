package prepared

import "github.com/muster-sd/muster/catalog/acl"

// NamePrefixMatch is the type of a template that matches every name which begins with the
// template's own name.
const NamePrefixMatch = "name_prefix_match"

// Query is a prepared query: a stored description of a service lookup. The queries that a [Table]
// returns are shared and must not be modified. The difference between nil and empty slices is
// preserved.
type Query struct {
	ID string `codec:"ID"`
	// Name must be unique, ignoring letter case. A query without a name can be executed only by its
	// ID.
	Name string `codec:"Name"`
	// Session is the ID of a session, or empty. The query is deleted when that session ends.
	Session string `codec:"Session"`
	// Token, if it is set, is the ACL token that filters the query's results, instead of the
	// caller's token.
	Token    acl.Secret `codec:"Token"`
	Template Template   `codec:"Template"`
	Service  Service    `codec:"Service"`
	// TTL is the TTL of the query's DNS answers, as a duration string in the form in which the
	// client wrote it. It may be empty.
	TTL string `codec:"TTL"`
	// CreateIndex and ModifyIndex are the Raft indexes of the query's creation and of its last
	// change.
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// Template makes one prepared query match many names. Parts of the requested name can then be
// interpolated into the query's fields.
type Template struct {
	// Type is [NamePrefixMatch], or empty if the query is not a template.
	Type string `codec:"Type"`
	// Regexp is matched against the requested name. Its capture groups are available as
	// ${match(N)}.
	Regexp string `codec:"Regexp"`
	// RemoveEmptyTags drops the tags that are empty after the template is rendered.
	RemoveEmptyTags bool `codec:"RemoveEmptyTags"`
}

// Service says which instances of a service a query finds, and in which order.
type Service struct {
	Service        string            `codec:"Service"`
	Failover       Failover          `codec:"Failover"`
	OnlyPassing    bool              `codec:"OnlyPassing"`
	IgnoreCheckIDs []string          `codec:"IgnoreCheckIDs"`
	Near           string            `codec:"Near"`
	Tags           []string          `codec:"Tags"` // a tag that begins with "!" must be absent
	NodeMeta       map[string]string `codec:"NodeMeta"`
	ServiceMeta    map[string]string `codec:"ServiceMeta"`
	Connect        bool              `codec:"Connect"`
	SamenessGroup  string            `codec:"SamenessGroup"`
	Peer           string            `codec:"Peer"`
	IncludeAll     bool              `codec:"IncludeAll"`
}

// Failover lists the other datacenters to query if the local datacenter has no matching instance.
type Failover struct {
	NearestN            int      `codec:"NearestN"`
	Datacenters         []string `codec:"Datacenters"`
	Targets             []Target `codec:"Targets"`
	SkipLocalDatacenter bool     `codec:"SkipLocalDatacenter"`
}

// Target is one destination of a [Failover].
type Target struct {
	Datacenter string `codec:"Datacenter"`
	Peer       string `codec:"Peer"`
	Partition  string `codec:"Partition"`
	Namespace  string `codec:"Namespace"`
}

// Named reports whether the query has a name, to which ACL rules can apply. A template always
// counts as named, even the catch-all template, whose name is empty.
func (q *Query) Named() bool { return q.Name != "" || q.Template.Type != "" }

// LastModified is a row that stores a last-modified index: the Raft index of the last change to a group of
// rows. Name identifies the group.
type LastModified struct {
	Name  string `codec:"Name"`
	Index uint64 `codec:"Index"`
}

// Lookup requests the prepared query with the given ID. The result is a *[Query], which is nil if
// there is none.
type Lookup struct {
	ID string `codec:"ID"`
}

// List requests all prepared queries. The result is a []*[Query], sorted by ID.
type List struct{}

// Explain requests the prepared query that an ID or a name resolves to, with its template rendered.
// The result is a *[Query], which is nil if there is none.
type Explain struct {
	Name string `codec:"Name"`
}

// Execute requests the execution of the prepared query that an ID or a name resolves to. The result
// is a *[Found], which is nil if there is no such query.
type Execute struct {
	Name string `codec:"Name"`
	// Near, if it is not empty, overrides the Near field of the stored query.
	Near string `codec:"Near"`
	// Agent is the node name that the Near value "_agent" stands for. Address is the caller's IP
	// address, and the Near value "_ip" stands for the node with that address.
	Agent   string `codec:"Agent"`
	Address string `codec:"Address"`
	// Connect restricts the result to instances of a service mesh.
	Connect bool `codec:"Connect"`
	// Failover allows a result from another datacenter.
	Failover bool `codec:"Failover,omitempty"`
}
