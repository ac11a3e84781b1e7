package zookeeper

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
	"github.com/muster-sd/muster/kv/znode/digestmd5"
)

// sasl handles one step of a SASL DIGEST-MD5 login. The client first sends an empty SASL token, and
// gets a challenge. Its next SASL request must hold the response to that challenge. On failure,
// sasl replies and then returns an error that closes the connection.
func (c *conn) sasl(r *jute.Request) error {
	nonce := c.nonce
	c.nonce = ""
	if nonce == "" && len(r.Data) == 0 {
		c.nonce = rand.Text()
		c.replyWithToken(r.Header, fmt.Sprintf(`realm="%s",nonce="%s",qop="auth",charset=utf-8,algorithm=md5-sess`, digestmd5.Realm, c.nonce))
		return nil
	}
	user, proof, err := c.verifyDigest(nonce, r.Data)
	next := *c.credentials.Load()
	if err == nil {
		err = next.add(znode.Identity{Scheme: znode.SchemeSASL, ID: user})
	}
	if err == nil && c.server.config.Tokens != nil {
		secret, tokenErr := c.server.config.Tokens.SASLToken(user)
		// The token may be too new for this server. Clients do not recover from AuthFailed, so
		// catch up with the leader and try again.
		if tokenErr != nil {
			if err := c.sync(); err != nil {
				return err
			}
			secret, tokenErr = c.server.config.Tokens.SASLToken(user)
		}
		if tokenErr != nil && mvcc.CodeOf(tokenErr) != mvcc.Denied {
			return tokenErr
		}
		next.secret, err = cmp.Or(secret, next.secret), tokenErr
	}
	if err != nil {
		c.auditLogin("sasl", err)
		backoff.Sleep(c.ctx, saslFailureDelay)
		c.beginReply(r.Header, nil)
		// Include a null SASL token, because the Java client reads one before it looks at the
		// error.
		c.out.FailedToken(znode.AuthFailed)
		c.endReply(znode.OK)
		return fmt.Errorf("SASL authentication failed: %w", err)
	}
	c.credentials.Store(&next)
	c.auditLogin("sasl", nil)
	c.replyWithToken(r.Header, "rspauth="+proof)
	return nil
}

func (c *conn) replyWithToken(to jute.Header, token string) {
	c.beginReply(to, nil)
	c.out.String(token)
	c.endReply(znode.OK)
}

// verifyDigest checks the response to a challenge. It returns the user, and the proof that this server knows
// the password too.
func (c *conn) verifyDigest(nonce string, response []byte) (user, proof string, err error) {
	if nonce == "" {
		return "", "", errors.New("only DIGEST-MD5 is supported, not Kerberos")
	}
	if len(response) > maxDigestBytes {
		return "", "", fmt.Errorf("the response has %d bytes, and the limit is %d", len(response), maxDigestBytes)
	}
	d := digestmd5.Parse(string(response))
	user = d["username"]
	if d["nonce"] != nonce || cmp.Or(d["qop"], "auth") != "auth" || cmp.Or(d["authzid"], user) != user {
		return "", "", errors.New("the response does not match the challenge, or names another user to act as")
	}
	password := c.server.config.Users.SASLPassword(user)
	// RFC 2831 hashes the user name, realm and password in ISO 8859-1 where possible, but some
	// clients always use UTF-8. Accept both.
	for _, encode := range []func(string) string{digestmd5.Latin1, strings.Clone} {
		want, proof := d.Digests(password, encode)
		if subtle.ConstantTimeCompare([]byte(want), []byte(d["response"])) == 1 && password != "" {
			return user, proof, nil
		}
	}
	return "", "", fmt.Errorf("user %.64q is not in zookeeper.sasl_users, or the password is wrong", user)
}
