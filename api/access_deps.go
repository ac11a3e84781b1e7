package api

import (
	"context"

	"github.com/muster-sd/muster/catalog/acl"
)

// Access knows who may do what at this agent. It is nil if access control is off.
type Access interface {
	// Asker returns the owner of a token with his permissions. The error for a token that
	// does not exist has code [mvcc.Denied] and the text "ACL not found". An empty token is
	// the anonymous one.
	Asker(ctx context.Context, token string) (*acl.Asker, error)
	// AskerOf is Asker for the token with an accessor, for those who may read tokens: token
	// is their own. With an empty accessor, it returns the current permissions of token itself.
	AskerOf(ctx context.Context, token, accessor string) (*acl.Asker, error)
}

// Tokens are the agent's own tokens, which a client may set.
type Tokens interface {
	// Default is used for a request that carries none.
	Default() string
	// Set takes a token for a kind of use, by any name that clients know it by. It is in
	// use when Set returns. An error of code [mvcc.Unknown] means that there is no such
	// kind.
	Set(kind, secret string) error
}
