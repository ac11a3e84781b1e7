package znode

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/imports"
)

// Session is a ZooKeeper client's session. It survives the loss of a connection or a server,
// because the client can resume it at any server.
type Session struct {
	// ID is the zxid of the session's creation.
	ID int64 `codec:"ID"`
	// Epoch identifies the session's current connection. It is the zxid at which that connection
	// created or resumed the session.
	Epoch        int64  `codec:"Epoch"`
	PasswordHash []byte `codec:"PasswordHash"`
	// Timeout is in milliseconds, and Created in Unix milliseconds.
	Timeout int64 `codec:"Timeout"`
	Created int64 `codec:"Created"`
	// Server is the node name of the server that accepted the last connection, and Client is
	// that connection's remote address.
	Server string `codec:"Server"`
	Client string `codec:"Client"`
}

// SessionRef identifies a session together with its current connection (see [Session.Epoch]). It
// becomes invalid when the client resumes the session on another connection.
type SessionRef struct {
	ID    int64 `codec:"ID"`
	Epoch int64 `codec:"Epoch"`
}

// Ref returns a reference to the session together with its current connection.
func (s *Session) Ref() SessionRef { return SessionRef{ID: s.ID, Epoch: s.Epoch} }

// TTL returns how long after a renewal the leader expires the session.
func (s *Session) TTL() time.Duration {
	return time.Duration(s.Timeout)*time.Millisecond + RenewInterval
}

// Connect is the command that resumes a session, or creates one if ID is zero. It returns a
// [SessionRef], which is zero if the session is unknown or the password is wrong. The fields
// are those of [Session].
type Connect struct {
	ID           int64  `codec:"ID"`
	PasswordHash []byte `codec:"PasswordHash"`
	Timeout      int64  `codec:"Timeout"`
	Server       string `codec:"Server"`
	Client       string `codec:"Client"`
}

// Validate validates the command and limits its size. The limit matters because the command needs no
// permission, and is accepted even if the tree has reached its quota.
func (c *Connect) Validate() error {
	if len(c.PasswordHash) != sha256.Size || c.Timeout <= 0 || len(c.Server)+len(c.Client) > rowBytes {
		return fmt.Errorf("invalid ZooKeeper session: it needs a SHA-256 password hash, a positive timeout and at most %d bytes of addresses", rowBytes)
	}
	return nil
}

// Close is the command that ends a session at its client's request. It returns a [Written] with
// one outcome.
type Close struct {
	Session SessionRef `codec:"Session"`
	// PasswordHash must match the session's. It is the only credential: the command needs no ACL
	// token, and session IDs are predictable.
	PasswordHash []byte `codec:"PasswordHash"`
}

// Expire is the leader's command that ends sessions, unless they were resumed in the meantime.
type Expire struct {
	Sessions []SessionRef `codec:"Sessions"`
}

// End is an operator's command that ends a session, and deletes its ephemeral nodes.
type End struct {
	ID int64 `codec:"ID"`
}

// Renew is the command that restarts the timeouts of sessions. The leader executes it without a
// log entry and returns a [Renewed].
type Renew struct {
	Sessions []SessionRef `codec:"Sessions"`
}

// Renewed is the result of a [Renew].
type Renewed struct {
	// Refused lists the sessions that have ended, moved or are about to expire.
	Refused []SessionRef `codec:"Refused"`
}

// Connect creates or resumes a session. Resuming it emits an [EpochEnded] event for the previous
// connection.
func (x *Txn) Connect(c *Connect) (*SessionRef, error) {
	s := &Session{PasswordHash: c.PasswordHash, Timeout: c.Timeout, Server: c.Server, Client: c.Client}
	switch old := x.session(c.ID); {
	case x.counter.closed():
		return nil, imports.ErrInProgress
	case c.ID == 0 && x.sessionCount >= maxSessions:
		return nil, &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf("cannot create a ZooKeeper session: the cluster has reached the limit of %d", maxSessions)}
	case c.ID == 0:
		s.ID, s.Created = x.counter.Zxid+1, x.at
	case old == nil || !old.hasPassword(c.PasswordHash):
		return &SessionRef{}, nil
	default:
		s.ID, s.Created = old.ID, old.Created
		x.events = append(x.events, Event{Type: EpochEnded, Epoch: old.Epoch})
	}
	x.nextZxid()
	s.Epoch, x.counter.SessionIndex = x.counter.Zxid, x.index
	x.storeSession(s.ID, s)
	x.flush()
	return new(s.Ref()), nil
}

// Close ends a session and deletes its ephemeral nodes, if c has the session's current epoch and
// password hash.
func (x *Txn) Close(c *Close) *Written {
	code := x.checkSession(c.Session)
	if code == OK && !x.session(c.Session.ID).hasPassword(c.PasswordHash) {
		code = NoAuth
	}
	if code == OK {
		x.endSession(c.Session)
		x.flush()
	}
	return &Written{Zxid: x.counter.Zxid, Outcomes: []Outcome{{Code: code}}}
}

// End ends a session and deletes its ephemeral nodes. It reports whether the session existed.
func (x *Txn) End(c *End) bool {
	s := x.session(c.ID)
	if s != nil {
		x.endSession(s.Ref())
		x.flush()
	}
	return s != nil
}

// Expire ends the sessions in c, except those that were resumed after the leader selected them.
func (x *Txn) Expire(c *Expire) {
	for _, ref := range c.Sessions {
		if x.checkSession(ref) == OK {
			x.endSession(ref)
		}
	}
	x.flush()
}

// ContinueAt moves the table to a higher zxid after a restore or recovery. It ends all sessions,
// because their locks may have passed to other clients in changes that are now lost.
func (x *Txn) ContinueAt(zxid int64) {
	x.index = max(x.index, 1)
	x.counter = Counter{Zxid: zxid, Index: x.index, SessionIndex: x.index, Import: x.counter.Import}
	for _, s := range x.sessions.Prefix("") {
		x.endSession(s.Row.Ref())
	}
	x.flush()
}

// endSession deletes a session and its ephemeral nodes in one zxid.
func (x *Txn) endSession(ref SessionRef) {
	x.nextZxid()
	x.counter.SessionIndex = x.index
	for _, n := range x.ephemerals.Prefix(numberKey(ref.ID)) {
		x.remove(n.Row)
	}
	x.storeSession(ref.ID, nil)
	x.events = append(x.events, Event{Type: EpochEnded, Epoch: ref.Epoch})
}

func (s *Session) hasPassword(hash []byte) bool {
	return subtle.ConstantTimeCompare(s.PasswordHash, hash) == 1
}

func (x *Txn) session(id int64) *Session {
	s, _ := x.sessions.Get(numberKey(id))
	return s
}

func (x *Txn) checkSession(ref SessionRef) Code {
	switch s := x.session(ref.ID); {
	case s == nil:
		return SessionExpired
	case s.Epoch != ref.Epoch:
		return SessionMoved
	}
	return OK
}

// storeSession writes the row of a session, or deletes it if s is nil.
func (x *Txn) storeSession(id int64, s *Session) {
	delta := 0
	if s != nil {
		delta++
	}
	if x.session(id) != nil {
		delta--
	}
	x.sessionCount += delta
	x.bytes += int64(delta * rowBytes)
	mvcc.Load(x.sessions, numberKey(id), s, s != nil)
}
