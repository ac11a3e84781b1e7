package acl

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// This file implements node tokens, with which hosts that share one secret cannot write each other's
// nodes.
//
// A join token is a stored token that links directly to a policy named "join" or "join-SOMETHING".
// Whoever knows its secret can derive a node token for any node name, without asking a server:
//
//	node.<first 8 bytes of SHA-256(join token)>.<HKDF(join token, name)>.<name>
//
// A server finds the join token by the first part, and verifies the second part. Node tokens are not
// stored, so they need no cleanup, and they are valid exactly as long as their join token is.

// JoinPolicy is the name of the policy that makes a token a join token. A policy whose name begins
// with JoinPolicy and a hyphen has the same effect.
const JoinPolicy = "join"

// NewJoinToken returns the policy [JoinPolicy] with its initial rules, and a token that links to it.
func NewJoinToken(policyID, accessor string, secret Secret, now int64) (Policy, Token) {
	policy := Policy{
		ID: policyID, Name: JoinPolicy, Rules: Format([]Rule{all(Node, Write), all(Service, Read), all(Query, Read)}),
		Description: "Permissions of the hosts that have joined. Their tokens are valid only while this policy's name is join or begins with join-",
	}
	return policy, Token{
		Accessor: accessor, Secret: secret, CreatedAt: now, Grants: Grants{Policies: []Link{{ID: policyID}}},
		Description: "Join token. All hosts that joined with it, including servers, lose DNS and sync if it is deleted or its policy is renamed",
	}
}

// CheckNodeTokenName returns an error if no node token can be derived for a node name. The name
// travels in HTTP headers and appears in logs, so it may contain only harmless characters.
func CheckNodeTokenName(node string) error {
	switch {
	case len(node) > maxNodeTokenName:
		return fmt.Errorf("the node name %s has %d bytes, exceeding the %d-byte limit", shorten(node), len(node), maxNodeTokenName)
	case !isNodeTokenName(lowerASCII(node)):
		return fmt.Errorf("the node name %s must consist of letters, digits, dots, hyphens and underscores", shorten(node))
	}
	return nil
}

// isNodeTokenName accepts only lower case, so that a node has one token and one accessor ID.
func isNodeTokenName(s string) bool {
	return s != "" && len(s) <= maxNodeTokenName && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789._-") == ""
}

// NodeToken derives the token of a node from the secret of a join token. The node's name must have
// passed [CheckNodeTokenName].
func NodeToken(join Secret, node string) Secret {
	node = lowerASCII(node)
	// HMAC would replace a long key with its SHA-256, which the table stores after a deletion.
	proof, _ := hkdf.Key(sha256.New, []byte(join), nil, "muster node token "+node, nodeProofSize) // fails only for a huge size
	return Secret(fmt.Sprintf("node.%x.%x.%s", secretKey(join)[:joinDigestSize], proof, node))
}

// NodeTokenParts splits a secret that has the form of a node token, and otherwise returns empty
// strings. It does not verify the secret. join is the beginning of the SHA-256 of the join token.
func (s Secret) NodeTokenParts() (join, node string) {
	rest, ok := strings.CutPrefix(string(s), "node.")
	encoded, rest, _ := strings.Cut(rest, ".")
	_, node, _ = strings.Cut(rest, ".")
	if !ok || len(encoded) != 2*joinDigestSize || !isNodeTokenName(node) {
		return "", ""
	}
	digest, err := hex.DecodeString(encoded)
	if err != nil {
		return "", ""
	}
	return string(digest), node
}

// IsNodeToken reports whether a secret has the form of a node token.
func (s Secret) IsNodeToken() bool {
	_, node := s.NodeTokenParts()
	return node != ""
}

// SplitAccessor splits the accessor ID of a node token, which is JOIN/NODE, into the accessor ID of
// the join token and the node's name. For any other accessor ID, it returns that ID and "".
func SplitAccessor(accessor string) (stored, node string) {
	if join, node, _ := strings.Cut(accessor, "/"); isNodeTokenName(node) {
		return join, node
	}
	return accessor, ""
}

// identity is what a secret or an accessor ID stands for.
type identity struct {
	token *Token // the stored token, or nil if there is none
	node  string // for a node token, the name of the node; token is then the join token
}

// identify resolves the secret of a stored token or of a node token. It ignores expiry.
func (t *Table) identify(s Secret) identity {
	if token := t.bySecret(s); token != nil {
		return identity{token: token}
	}
	if join, node := s.NodeTokenParts(); node != "" {
		for _, token := range t.secrets.Prefix(join, nil) {
			if t.isJoinToken(token) && NodeToken(token.Secret, node).Equal(s) {
				return identity{token, node}
			}
		}
	}
	return identity{}
}

// identifyAccessor is like [Table.identify], for an accessor ID.
func (t *Table) identifyAccessor(accessor string) identity {
	stored, node := SplitAccessor(accessor)
	token, ok := t.tokens.Get(stored, nil)
	if !ok || (node != "" && !t.isJoinToken(token)) {
		return identity{}
	}
	return identity{token, node}
}

// isJoinToken reports whether node tokens can be derived from a token. Each node token counts as a
// separate caller in the fair limits, so an ordinary token must not be able to multiply itself. The
// anonymous token is excluded because its secret is public.
func (t *Table) isJoinToken(token *Token) bool {
	return token.Accessor != AnonymousAccessor && slices.ContainsFunc(token.Grants.Policies, func(l Link) bool {
		name, _ := t.policyName(l.ID)
		return name == JoinPolicy || strings.HasPrefix(name, JoinPolicy+"-")
	})
}

// accessor returns the accessor ID. That of a node token differs from its join token's, so code that
// looks up a caller by its accessor ID cannot get the join token's secret or permissions.
func (id identity) accessor() string {
	if id.node == "" {
		return id.token.Accessor
	}
	return id.token.Accessor + "/" + id.node
}

// describe returns the token as a query shows it. A node token gets the given secret.
func (id identity) describe(secret Secret) *Token {
	if id.node == "" {
		return id.token
	}
	shown := *id.token
	shown.Accessor, shown.Secret, shown.Description = id.accessor(), secret, "Node token of "+id.node
	return &shown
}

// confine returns the permissions of a node token, given those of its join token. The node token
// may write only its own node, that node's agent and sessions, and has no access to ACLs.
func (p *Permissions) confine(node string) *Permissions {
	perNode := []Resource{Node, Agent, Session}
	own := Grant{Policy: "node token of " + node, Rules: []Rule{{Resource: ACL, Access: Deny}}}
	for _, r := range perNode {
		if p.Decide(r, node, Write).Allowed {
			own.Rules = append(own.Rules, one(r, node, Write))
		}
	}
	grants := []Grant{own}
	for _, g := range p.grants {
		g.Rules = slices.Clone(g.Rules)
		for i, rule := range g.Rules {
			if rule.Access == Write && slices.Contains(perNode, rule.Resource) {
				g.Rules[i].Access = Read
			}
		}
		grants = append(grants, g)
	}
	return Compile(grants, p.open)
}
