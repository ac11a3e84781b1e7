package mvcc

import "context"

// tokenKey is the context key of the ACL token.
type tokenKey struct{}

// WithToken returns a context that carries the secret of the caller's ACL token. It is for
// operations that take no [ReadOptions] or [WriteOptions], but may be forwarded to another server.
func WithToken(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, tokenKey{}, token)
}

// TokenOf returns the token secret that [WithToken] stored in ctx, or "".
func TokenOf(ctx context.Context) string {
	token, _ := ctx.Value(tokenKey{}).(string)
	return token
}
