package api

import (
	"context"

	"github.com/muster-sd/muster/catalog/acl"
)

// Access resolves ACL tokens to their permissions. [Deps.Access] is nil if ACLs are disabled.
type Access interface {
	// Authorizer returns the identity and the permissions of the token with the given secret. An empty
	// secret selects the anonymous token. If the token does not exist, the error has code
	// [mvcc.Denied] and the message "ACL not found".
	Authorizer(ctx context.Context, token string) (*acl.Authorizer, error)
	// AuthorizerOf is like Authorizer, but resolves the token with the given accessor ID. token is the
	// caller's own secret, and needs the permission to read tokens. If accessor is empty, AuthorizerOf
	// returns the current permissions of the caller's own token.
	AuthorizerOf(ctx context.Context, token, accessor string) (*acl.Authorizer, error)
}

// Tokens holds the ACL tokens that the agent itself uses. Clients can replace them through the API.
type Tokens interface {
	// Default returns the token that is used for requests that carry no token.
	Default() string
	// Set replaces one of the agent's tokens. kind names the token's purpose, such as "default", in
	// any of the spellings that clients use. The new token is in effect when Set returns. An error
	// with code [mvcc.Unknown] means that kind is not a known name.
	Set(kind, secret string) error
}
