package znode

import (
	"net/netip"
	"slices"
	"strings"
)

// Perm is a set of permissions on a node.
type Perm int32

// The permission bits, with the values that the ZooKeeper protocol uses.
const (
	PermRead Perm = 1 << iota
	PermWrite
	PermCreate
	PermDelete
	PermAdmin
	PermAll = PermRead | PermWrite | PermCreate | PermDelete | PermAdmin
)

// The schemes in which a client can have an [Identity].
const (
	SchemeDigest = "digest"
	SchemeIP     = "ip"
	SchemeX509   = "x509"
	SchemeSASL   = "sasl"
)

// schemeAuth is a placeholder scheme in a requested ACL. [Caller.Resolve] replaces such an entry
// with one entry for each identity that the caller has authenticated as.
const schemeAuth = "auth"

// Identity names a client or a group of clients. It never contains a password.
type Identity struct {
	Scheme string `codec:"Scheme"`
	ID     string `codec:"ID"`
}

var anyone = Identity{Scheme: "world", ID: "anyone"}

// Grant is an entry of an [ACL].
type Grant struct {
	Perms    Perm `codec:"Perms"`
	Identity `codec:"Identity"`
}

// ACL is the access control list of a node. Most nodes grant everything to world:anyone, and
// that list is stored as nil.
type ACL []Grant

var openACL = ACL{{Perms: PermAll, Identity: anyone}}

// Caller holds the identities of a client, against which znode ACLs are checked. The zero value
// matches only ACL entries for world:anyone.
type Caller struct {
	Identities []Identity `codec:"Identities,omitempty"`
	// Management is set if the client has a Muster management token, which overrides znode ACLs.
	Management bool `codec:"Management,omitempty"`
}

// May reports whether acl grants the caller at least one of the permissions.
func (c Caller) May(acl ACL, perms Perm) bool {
	return len(acl) == 0 || c.Management || slices.ContainsFunc(acl, func(g Grant) bool {
		return g.Perms&perms != 0 && (g.Identity == anyone || slices.ContainsFunc(c.Identities, g.includes))
	})
}

// Check returns [NoNode] if n is nil, and [NoAuth] if the caller has none of the permissions on it.
func (c Caller) Check(n *Node, perms Perm) Code {
	switch {
	case n == nil:
		return NoNode
	case !c.May(n.ACL, perms):
		return NoAuth
	}
	return OK
}

// Visible returns acl as it may be shown to the caller. Password hashes are masked unless acl
// grants the caller the admin permission. The result must not be modified.
func (c Caller) Visible(acl ACL) ACL {
	if len(acl) == 0 {
		return openACL
	}
	if c.May(acl, PermAdmin) {
		return acl
	}
	masked := slices.Clone(acl)
	for i, g := range masked {
		if g.Scheme == SchemeDigest {
			user, _, _ := strings.Cut(g.ID, ":")
			masked[i].ID = user + ":x"
		}
	}
	return masked
}

// Resolve converts the entries that the caller requests into the ACL to store. It removes
// duplicates and expands the auth scheme, and reports whether the request is valid.
func (c Caller) Resolve(requested []Grant) (acl ACL, ok bool) {
	if len(requested) > maxGrants {
		return nil, false
	}
	for i, g := range requested {
		if slices.Contains(requested[:i], g) {
			continue
		}
		before := len(acl)
		if g.Scheme == schemeAuth {
			for _, id := range c.Identities {
				if id.Scheme != SchemeIP {
					acl = append(acl, Grant{Perms: g.Perms, Identity: id})
				}
			}
		} else if g.valid() {
			acl = append(acl, g)
		}
		if len(acl) == before || len(acl) > maxGrants {
			return nil, false
		}
	}
	if slices.Equal(acl, openACL) {
		return nil, true
	}
	return acl, len(acl) > 0
}

// valid reports whether the identity can appear in a stored ACL.
func (id Identity) valid() bool {
	switch id.Scheme {
	case SchemeDigest:
		return strings.Count(strings.TrimRight(id.ID, ":"), ":") == 1
	case SchemeIP:
		return parseNetwork(id.ID).IsValid()
	case SchemeSASL:
		return id.ID != ""
	case SchemeX509:
		return strings.Contains(id.ID, "=")
	}
	return id == anyone
}

// includes reports whether id, the identity in an ACL entry, matches the identity of a client. An
// ip entry matches every address in its network.
func (id Identity) includes(client Identity) bool {
	if id.Scheme == SchemeIP && client.Scheme == SchemeIP {
		addr, err := netip.ParseAddr(client.ID)
		return err == nil && parseNetwork(id.ID).Contains(addr)
	}
	return id == client
}

// parseNetwork parses an address or a CIDR block. Other text yields an invalid prefix.
func parseNetwork(s string) netip.Prefix {
	if addr, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(addr, addr.BitLen())
	}
	network, _ := netip.ParsePrefix(s)
	return network
}
