package session

// Query is the query for the session with an ID. The result is a *[Session], which is nil if the
// session does not exist.
type Query struct {
	ID string `codec:"ID"`
}

// List is the query for the sessions of a node, or for all sessions if Node is empty. The result is
// a []*[Session], ordered by ID.
type List struct {
	Node string `codec:"Node"`
}
