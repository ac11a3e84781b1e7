package api

import (
	"encoding/json"
	"encoding/json/jsontext"
	"time"
	"uuid"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// defaultLockDelay is the lock delay of a session whose client specifies none. For this long after
// the session ends, the keys that it held cannot be locked again.
const defaultLockDelay = 15 * time.Second

// sessionShape is the JSON form of a session, in both requests and responses.
type sessionShape struct {
	ID        string
	Name      string
	Node      string
	LockDelay lockDelay
	Behavior  string
	TTL       string
	// Checks is the old name of NodeChecks. A response contains it only if the session was created
	// with it.
	Checks        []string `json:",omitempty"`
	NodeChecks    []string
	ServiceChecks []sessionCheck
	CreateIndex   uint64
	ModifyIndex   uint64
}

type sessionCheck struct{ ID, Namespace string }

// lockDelay is the LockDelay of a session in JSON: a string with a unit, or a number. A number
// below 1000 means seconds, and a larger number means nanoseconds.
type lockDelay time.Duration

// UnmarshalJSONFrom accepts a string with a unit, or a number. Null and the empty string leave d
// unchanged.
func (d *lockDelay) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	const seconds = 1000 // smaller numbers mean seconds
	span, isNumber := duration(*d), in.PeekKind() == jsontext.KindNumber
	if err := span.UnmarshalJSONFrom(in); err != nil {
		return err
	}
	if isNumber && span < seconds {
		span *= duration(time.Second)
	}
	*d = lockDelay(span)
	return nil
}

func newSession(s *session.Session) sessionShape {
	out := sessionShape{ID: s.ID, Name: s.Name, Node: s.Node, LockDelay: lockDelay(s.LockDelay), Behavior: s.Behavior, TTL: s.TTL,
		Checks: s.Checks, NodeChecks: s.NodeChecks, CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex}
	for _, c := range s.ServiceChecks {
		out.ServiceChecks = append(out.ServiceChecks, sessionCheck(c))
	}
	return out
}

// sessionBody is the request body that creates a session. Unknown fields are ignored.
type sessionBody struct {
	sessionShape
	// bound is true if the client explicitly tied the session to a node or a check.
	bound bool
}

// UnmarshalJSON decodes a session, ignores unknown fields, and sets b.bound.
func (b *sessionBody) UnmarshalJSON(text []byte) error {
	var sent sessionShape // only the client's fields, without the defaults
	if err := json.Unmarshal(text, &sent); err != nil {
		return err
	}
	b.bound = sent.Node != "" || len(sent.Checks)+len(sent.NodeChecks)+len(sent.ServiceChecks) > 0
	return json.Unmarshal(text, &b.sessionShape)
}

func createSession(c *call) (any, error) {
	body := sessionBody{Node: c.h.Config.NodeName, LockDelay: lockDelay(defaultLockDelay), Behavior: session.Release,
		NodeChecks: []string{health.SerfHealth}}
	if c.r.ContentLength != 0 {
		if err := c.decode(&body); err != nil {
			return nil, err
		}
	}
	if body.Checks != nil && len(body.Checks) == 0 {
		body.NodeChecks = []string{}
	}
	if err := session.CheckTTL(body.TTL, c.h.Config.MinSessionTTL); err != nil {
		return nil, err
	}
	s := session.Session{ID: uuid.NewV4().String(), Name: body.Name, Node: body.Node, LockDelay: time.Duration(body.LockDelay), Behavior: body.Behavior,
		TTL: body.TTL, Checks: body.Checks, NodeChecks: body.NodeChecks}
	for _, check := range body.ServiceChecks {
		s.ServiceChecks = append(s.ServiceChecks, session.Check(check))
	}
	if err := c.storeSession(s, body.bound); err != nil {
		return nil, err
	}
	return struct{ ID string }{s.ID}, nil
}

// storeSession creates a session. bound reports whether the client tied the session to a node or a
// check.
//
// If this agent is one of the servers that run a shared node (see [sharedLocal]), a session that
// has a TTL and is not bound is created on the shared node. Such a session then survives a failure
// of this server.
func (c *call) storeSession(s session.Session, bound bool) error {
	create := func(s session.Session) error {
		_, err := c.apply(c.datacenter(), &session.Create{Session: s})
		return err
	}
	if c.h.Shared == nil || c.isRemote() {
		return create(s)
	}
	if ttl, _ := time.ParseDuration(s.TTL); bound || ttl <= 0 {
		if err := c.h.Shared.PlaceSession(c.r.Context(), &s); err != nil {
			return err
		}
		return create(s)
	}
	node, err := c.h.Shared.SharedNode(c.r.Context())
	if err != nil {
		return err
	}
	if node != "" {
		moved := s
		moved.Node, moved.NodeChecks = node, []string{}
		// If creating the session on the shared node is denied, create it on this server's own
		// node. The token may have session:write only for the servers' own nodes.
		if err := create(moved); mvcc.CodeOf(err) != mvcc.Denied {
			return err
		}
	}
	return create(s)
}

func destroySession(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingSession)
	}
	return c.writeResponse(c.apply(c.datacenter(), &session.Destroy{ID: c.rest}))
}

// renewSession restarts the TTL of a session. It responds with status 404 if the session no longer
// exists.
func renewSession(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingSession)
	}
	done, err := c.apply(c.datacenter(), &session.Renew{ID: c.rest})
	if err != nil {
		return nil, err
	}
	return []sessionShape{newSession(done.Session)}, nil
}

// readSession returns one session as a list with one element, or an empty list if the session does
// not exist.
func readSession(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingSession)
	}
	return c.sessions(func(o mvcc.ReadOptions) ([]*session.Session, mvcc.Meta, error) {
		s, meta, err := read[*session.Session](c, o, &session.Query{ID: c.rest})
		if s == nil {
			return nil, meta, err
		}
		return []*session.Session{s}, meta, err
	})
}

func nodeSessions(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingNode)
	}
	return listSessions(c)
}

// listSessions lists the sessions of the node in the request path, or all sessions if the path
// names no node.
func listSessions(c *call) (any, error) {
	return c.sessions(func(o mvcc.ReadOptions) ([]*session.Session, mvcc.Meta, error) {
		return read[[]*session.Session](c, o, &session.List{Node: c.rest})
	})
}

func (c *call) sessions(ask func(mvcc.ReadOptions) ([]*session.Session, mvcc.Meta, error)) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	found, meta, err := ask(o)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, false)
	out := make([]sessionShape, len(found))
	for i, s := range found {
		out[i] = newSession(s)
	}
	return out, nil
}

// lockShape is the JSON form of a lock: a key that a session holds.
type lockShape struct {
	Key, Session string
	Fence        uint64
	// Since is when the lock was acquired. It is null if the server's history does not reach back
	// that far.
	Since *time.Time
}

// listLocks lists all keys that sessions hold.
func listLocks(c *call) (any, error) {
	found, _, err := readAndSetMeta[[]*kv.Lock](c, &kv.Locks{}, true)
	if err != nil {
		return nil, err
	}
	out := make([]lockShape, len(found))
	for i, l := range found {
		out[i] = lockShape{Key: l.Key, Session: l.Session, Fence: l.FencingToken, Since: timeIfKnown(l.Since)}
	}
	return out, nil
}
