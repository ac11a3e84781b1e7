package state

import (
	"fmt"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

var sessionTable = table[session.Table, *session.Txn]{
	field: func(v *View) *session.Table { return &v.Sessions },
	empty: session.NewTable,
	rows:  session.Table.Rows,
	begin: func(t session.Table, tx *Txn) *session.Txn { return t.Txn(&tx.journal, tx.index) },
}.spec()

// Sessions returns the transaction on sessions.
func (tx *Txn) Sessions() *session.Txn { return tx.open(sessionTable).(*session.Txn) }

var sessionDomain = domain{
	table: sessionTable,
	store: sessionStore,
	rows: []rowDecl{
		row[session.Session]{kind: 96, since: 4, name: "Session", indexes: sessionIndexes},
		row[session.LastModified]{kind: 97, since: 4, name: "SessionMark", group: "Index"},
	},
	commands: []commandDecl{
		command[session.Create]{
			kind: 96, since: 4, metric: "session.apply", applyMetric: "fsm.session", rate: inClass[session.Create](sessionClass),
			validate: validateSession,
			apply:    func(tx *Txn, c *session.Create) Result { return outcome(tx.createSession(c)) },
		},
		command[session.Destroy]{
			kind: 97, since: 4, grows: never[session.Destroy], metric: "session.apply", applyMetric: "fsm.session",
			rate:     inClass[session.Destroy](sessionClass),
			validate: foldingID(func(c *session.Destroy) *string { return &c.ID }),
			apply:    always(func(tx *Txn, c *session.Destroy) { tx.sessionGone(c.ID) }),
		},
		command[session.Expire]{
			kind: 98, since: 4, applyMetric: "fsm.session",
			apply: always((*Txn).expireSessions),
		},
		command[session.Renew]{
			kind: 100, since: 4, renewal: true, metric: "session.renew",
			noRateLimitIf: func(v *View, c *session.Renew) bool { // a renewal does not enter the log
				found, _ := v.Sessions.Session(&session.Query{ID: c.ID}, nil)
				return found != nil
			},
			validate: foldingID(func(c *session.Renew) *string { return &c.ID }),
			apply:    notLogged[session.Renew],
		},
	},
	queries: []queryDecl{
		query[session.Query, *session.Session]{
			kind: 96, response: 96, rate: inClass[session.Query](sessionClass),
			validate: foldingID(func(q *session.Query) *string { return &q.ID }),
			read: func(v *View, q *session.Query, w *mvcc.Watch) reply[*session.Session] {
				return single(v.Sessions.Session(q, w))
			},
		},
		query[session.List, []*session.Session]{
			kind: 97, response: 97,
			read: func(v *View, q *session.List, w *mvcc.Watch) reply[[]*session.Session] {
				return list(v.Sessions.List(q, w))
			},
		},
	},
}

func sessionIndexes(s *session.Session) int {
	n := indexEntries(2, len(s.Node)+len(s.ID))
	for check := range s.Linked() {
		n += indexEntries(1, len(s.Node)+len(check)+len(s.ID))
	}
	return n
}

// TextNoNode is the Consul-compatible error message for a session on an unknown node.
const TextNoNode = "apply failed: Missing node registration"

// TextNoCheckOf returns the Consul-compatible error message for a session that depends
// on an unknown check.
func TextNoCheckOf(id string) string {
	return fmt.Sprintf("apply failed: Missing check '%s' registration", id)
}

// createSession creates a session if its node and checks exist and no check is critical.
// The error messages are Consul-compatible.
func (tx *Txn) createSession(c *session.Create) error {
	refuse := func(format string, args ...any) error {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "apply failed: " + fmt.Sprintf(format, args...)}
	}
	n := tx.Catalog().Node(c.Session.Node)
	if n == nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: TextNoNode}
	}
	if tx.Sessions().Session(c.Session.ID) != nil {
		return refuse("Session '%s' exists", c.Session.ID)
	}
	for id := range c.Session.Linked() {
		switch check := tx.Health().Check(n.Name, id); {
		case check == nil:
			return &mvcc.Error{Code: mvcc.Invalid, Text: TextNoCheckOf(id)}
		case check.Status == health.Critical:
			return refuse("Check '%s' is in %s state", id, check.Status)
		}
	}
	s := c.Session
	s.Node = n.Name
	tx.updateSessionChecks(tx.Sessions().Create(s), health.Passing, "in force")
	return nil
}

func (tx *Txn) expireSessions(c *session.Expire) {
	for _, id := range c.IDs {
		tx.sessionGone(id)
	}
}

func validateSession(c *session.Create) error {
	foldUUID(&c.Session.ID)
	if c.Session.Behavior == "" {
		c.Session.Behavior = session.Release
	}
	return c.Validate()
}
