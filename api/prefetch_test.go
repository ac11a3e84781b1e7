package api

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
)

// observedAccess calls a function before it resolves a token.
type observedAccess struct {
	Access
	before func()
}

func (a observedAccess) Authorizer(ctx context.Context, token string) (*acl.Authorizer, error) {
	a.before()
	return a.Access.Authorizer(ctx, token)
}

func TestSmallBodyIsReadBeforeTheTokenIsResolved(t *testing.T) {
	for expect, wantUnread := range map[string]bool{"": false, "100-continue": true} {
		g, body := newGuarded(t), strings.NewReader(`{"Token": "secret"}`)
		var unread []bool
		g.http.Access = observedAccess{g, func() { unread = append(unread, body.Len() > 0) }}
		r, w := httptest.NewRequest("PUT", "/v1/agent/token/default", body), httptest.NewRecorder()
		r.Header.Set("X-Consul-Token", root)
		r.Header.Set("Expect", expect)
		if g.http.ServeHTTP(w, r); w.Code != 200 || len(unread) == 0 || unread[0] != wantUnread {
			t.Errorf("Expect %q: got status %d, and an unread body at the lookups: %v", expect, w.Code, unread)
		}
	}
}
