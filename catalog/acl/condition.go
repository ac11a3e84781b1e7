package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// A Fingerprint identifies the content of a policy, role or token, in the form that queries return.
// A conditional update carries the fingerprint of the version that its client has read.
//
// A ModifyIndex could not serve that purpose. A secondary datacenter gives its copies its own
// indexes, but the primary datacenter executes the update.
type Fingerprint string

func fingerprintOf(o object) Fingerprint {
	sum := sha256.Sum256(contentOf(o).bytes)
	return Fingerprint(hex.EncodeToString(sum[:]))
}

// Fingerprint returns the fingerprint of the policy.
func (p *Policy) Fingerprint() Fingerprint { return fingerprintOf(p) }

// Fingerprint returns the fingerprint of the role.
func (r *Role) Fingerprint() Fingerprint { return fingerprintOf(r) }

// Fingerprint returns the fingerprint of the token. It does not depend on the secret, which a query
// may have hidden.
func (t *Token) Fingerprint() Fingerprint {
	public := *t
	public.Secret = ""
	return fingerprintOf(&public)
}

// Mismatch returns the error for a conditional update of an object that is no longer the version
// that the client has read. kind is "policy", "role" or "token".
func Mismatch(kind string) error {
	return &mvcc.Error{Code: mvcc.Mismatch, Text: fmt.Sprintf(
		"Nothing was changed: the %s has been changed or deleted since it was read. Read it again, and use its ModifyIndex as cas", kind)}
}

// CheckReplaces returns an error unless the policy in t has the fingerprint c.Replaces.
func (c *SetPolicy) CheckReplaces(t *Table) error {
	if p, _ := t.Policy(&PolicyQuery{ID: c.Policy.ID}, nil); p == nil || p.Fingerprint() != c.Replaces {
		return Mismatch("policy")
	}
	return nil
}

// CheckReplaces returns an error unless the role in t has the fingerprint c.Replaces.
func (c *SetRole) CheckReplaces(t *Table) error {
	if r, _ := t.Role(&RoleQuery{ID: c.Role.ID}, nil); r == nil || r.Fingerprint() != c.Replaces {
		return Mismatch("role")
	}
	return nil
}

// CheckReplaces returns an error unless the token in t has the fingerprint c.Replaces.
func (c *SetToken) CheckReplaces(t *Table) error {
	if token, _ := t.Token(&TokenQuery{Accessor: c.Token.Accessor}, nil); token == nil || token.Fingerprint() != c.Replaces {
		return Mismatch("token")
	}
	return nil
}
