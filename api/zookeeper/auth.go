package zookeeper

import (
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/kv/znode"
)

// tokenUser is the digest user whose password is the secret of an ACL token.
const tokenUser = "muster"

// Permissions holds the permissions of a Muster ACL token. Each Check method returns the reason for
// a denial, or nil.
type Permissions interface {
	// Token returns the secret with which writes are sent to the leader.
	Token() string
	// Management reports whether the token overrides znode ACLs.
	Management() bool
	CheckExists(path string) error
	CheckRead(path string) error
	CheckOp(*znode.Op) error
}

// fixedPermissions is a [Permissions] that denies everything with err, or allows everything if err is nil.
type fixedPermissions struct{ err error }

func (fixedPermissions) Token() string              { return "" }
func (fixedPermissions) Management() bool           { return false }
func (u fixedPermissions) CheckExists(string) error { return u.err }
func (u fixedPermissions) CheckRead(string) error   { return u.err }
func (u fixedPermissions) CheckOp(*znode.Op) error  { return u.err }

// credentials holds the identities, token secret and certificate that a connection has presented.
// A value is immutable; authenticating replaces it with a copy.
type credentials struct {
	identities []znode.Identity
	secret     string
	verified   [][]*x509.Certificate // the verified chains of the client's certificate
}

// socketCredentials returns the client's address and verified certificate.
func socketCredentials(socket net.Conn) *credentials {
	c := &credentials{}
	if addr, err := netip.ParseAddrPort(socket.RemoteAddr().String()); err == nil {
		c.identities = append(c.identities, znode.Identity{Scheme: znode.SchemeIP, ID: addr.Addr().Unmap().WithZone("").String()})
	}
	if secure, ok := socket.(*tls.Conn); ok {
		if c.verified = secure.ConnectionState().VerifiedChains; len(c.verified) > 0 {
			for _, id := range subjectIDs(c.verified[0][0]) {
				c.identities = append(c.identities, znode.Identity{Scheme: znode.SchemeX509, ID: id})
			}
		}
	}
	return c
}

// access holds a connection's permissions at one moment. A request must be allowed both by the ACL
// token and by the znode's own ACL.
type access struct {
	Permissions
	caller znode.Caller
}

// ErrUndecided means that a token cannot be resolved without waiting.
var ErrUndecided = errors.New("the ACL token must be resolved again")

// access resolves the connection's current permissions. It may block, so the caller must not hold
// the hub's lock.
func (c *conn) access() access { return c.resolveAccess(true) }

// maySee reports, without blocking, whether the client may receive a watch event. If the token
// cannot be resolved without blocking, maySee closes the connection. Otherwise the client would
// miss the event without knowing.
func (c *conn) maySee(e znode.Event, matched watchKind) bool {
	a := c.resolveAccess(!c.server.config.RemoteTokens)
	if denial, ok := a.Permissions.(fixedPermissions); ok && errors.Is(denial.err, ErrUndecided) {
		c.close(denial.err)
	}
	return a.maySee(e, matched)
}

// refreshToken resolves the connection's token to keep it in the cache. Watch events are authorized
// from that cache, even while the client sends nothing but pings.
func (c *conn) refreshToken() {
	if c.server.config.RemoteTokens {
		c.resolveAccess(false)
	}
}

func (c *conn) resolveAccess(wait bool) access {
	creds := c.credentials.Load()
	a := access{Permissions: fixedPermissions{}, caller: znode.Caller{Identities: creds.identities}}
	if tokens := c.server.config.Tokens; tokens != nil {
		var err error
		a.Permissions, err = tokens.Authorize(creds.secret, creds.verified, wait)
		if err != nil {
			a.Permissions = fixedPermissions{err}
		}
		a.caller.Management = a.Management()
	}
	return a
}

func (a access) checkRead(r *jute.Request) error {
	if r.Opcode == jute.Exists {
		return a.CheckExists(r.Path)
	}
	return a.CheckRead(r.Path)
}

// maySee reports whether the client may receive the event e, which triggered the kinds of watch in
// matched. A one-shot watch needs only the permission for an exists request, because its event
// reveals no more than that request does.
func (a access) maySee(e znode.Event, matched watchKind) bool {
	if matched&watchOneShot != 0 {
		return a.CheckExists(e.Path) == nil
	}
	return a.CheckRead(e.Path) == nil && a.caller.May(e.ACL, znode.PermRead)
}

// denied reports whether err, the result of a permission check, is a denial. If so, it logs the
// reason.
func (c *conn) denied(err error) bool {
	if err != nil {
		c.server.config.Port.Denied(c.socket.RemoteAddr().String(), err)
	}
	return err != nil
}

// authenticate handles an auth request, which adds a credential to the connection. On failure it
// replies with AuthFailed, and returns an error that closes the connection.
func (c *conn) authenticate(r *jute.Request) error {
	next, err := c.credentials.Load().with(r)
	if err == nil && c.checkToken(next.secret) != nil {
		// The token may be too new for this server. Clients do not recover from AuthFailed, so
		// catch up with the leader and check again.
		if err := c.sync(); err != nil {
			return err
		}
		err = c.checkToken(next.secret)
	}
	if err != nil {
		c.auditLogin("auth", err)
		c.reply(r.Header, znode.AuthFailed)
		return fmt.Errorf("authentication failed: %w", err)
	}
	c.credentials.Store(next)
	c.auditLogin("auth", nil)
	c.reply(r.Header, znode.OK)
	return nil
}

func (c *conn) checkToken(secret string) (err error) {
	if tokens := c.server.config.Tokens; tokens != nil && secret != "" {
		_, err = tokens.Authorize(secret, nil, true)
	}
	return err
}

// with returns a copy of c that includes the credential in the auth request r.
func (c credentials) with(r *jute.Request) (*credentials, error) {
	switch {
	case len(r.Data) > maxCredentialBytes:
		return nil, fmt.Errorf("the credential has %d bytes, and the limit is %d", len(r.Data), maxCredentialBytes)
	case r.Scheme == znode.SchemeDigest:
	case slices.ContainsFunc(c.identities, func(id znode.Identity) bool { return id.Scheme == r.Scheme }):
		// The connection already has an identity in this scheme, for example from its address or
		// certificate.
		return &c, nil
	default:
		return nil, fmt.Errorf("scheme %.64q is not available on this connection; use digest", r.Scheme)
	}
	user, password, _ := strings.Cut(string(r.Data), ":")
	if user == tokenUser {
		c.secret = password
	}
	hash := sha1.Sum(r.Data) // clients compute the same digest for their ACLs
	return &c, c.add(znode.Identity{Scheme: znode.SchemeDigest, ID: user + ":" + base64.StdEncoding.EncodeToString(hash[:])})
}

// add adds an identity to c. Stored credentials are immutable, so c must be a copy that the
// connection does not use yet.
func (c *credentials) add(id znode.Identity) error {
	if !slices.Contains(c.identities, id) {
		c.identities = append(slices.Clip(c.identities), id)
	}
	if len(c.identities) > maxIdentities {
		return fmt.Errorf("the connection has more than %d identities", maxIdentities)
	}
	return nil
}

func (c *conn) whoAmI(r *jute.Request) {
	identities := c.credentials.Load().identities
	c.beginReply(r.Header, nil)
	c.out.Int(int32(len(identities)))
	for _, id := range identities {
		if id.Scheme == znode.SchemeDigest {
			id.ID, _, _ = strings.Cut(id.ID, ":")
		}
		c.out.String(id.Scheme)
		c.out.String(id.ID)
	}
	c.endReply(znode.OK)
}
