package api

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// lateAccess fails token lookups until the time from, and denies the token after the time expiry.
type lateAccess struct {
	Access
	from, expiry time.Time
	caller       *acl.Authorizer
	err          error
}

func (a lateAccess) Authorizer(context.Context, string) (*acl.Authorizer, error) {
	switch now := time.Now(); {
	case now.Before(a.from):
		return a.caller, a.err
	case now.Before(a.expiry):
		return &acl.Authorizer{Accessor: "x", ExpiresAt: a.expiry.UnixNano()}, nil
	}
	return nil, &mvcc.Error{Code: mvcc.Denied}
}

func TestStreamEndsAtTheExpiryAfterFailedLookups(t *testing.T) {
	down, denied := &mvcc.Error{Code: mvcc.NoLeader}, &mvcc.Error{Code: mvcc.Denied}
	const expiry, never = time.Minute, time.Hour
	for name, c := range map[string]struct {
		access         lateAccess
		remote         bool
		failures, want time.Duration
	}{
		"no failure":                      {lateAccess{}, false, 0, expiry},
		"an error":                        {lateAccess{err: down}, false, time.Second, expiry},
		"one denial":                      {lateAccess{err: denied}, false, reauthorizeInterval, expiry},
		"the down policy allows":          {lateAccess{caller: &acl.Authorizer{Accessor: acl.AnonymousAccessor}}, false, time.Second, expiry},
		"errors until after the expiry":   {lateAccess{err: down}, false, 2 * expiry, 2 * expiry},
		"an error for another datacenter": {lateAccess{err: down}, true, time.Second, expiry},
		"a token of another datacenter":   {lateAccess{err: denied}, true, never, never},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), never)
			defer cancel()
			c.access.from, c.access.expiry = began.Add(c.failures), began.Add(expiry)
			h := new(Handler)
			h.Access = c.access
			go h.awaitExpiry(ctx, "secret", c.remote, cancel)
			if <-ctx.Done(); time.Since(began) != c.want {
				t.Errorf("%s: the stream ended after %v, want %v", name, time.Since(began), c.want)
			}
		})
	}
}
