package secondary

import (
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Secrets fetches the secrets of global tokens from the primary datacenter, if tokens are not
// replicated. A server needs them because its configuration maps client certificates and SASL users
// to accessor IDs. The [Resolver] then decides whether such a token is valid.
type Secrets struct {
	*Config

	mu    sync.Mutex
	known map[string]*secret // by accessor ID
}

type secret struct {
	value     string // empty if there is no such token
	err       error
	fetchedAt time.Time
	pending   chan struct{} // nil unless a request is in flight
}

// Find returns the secret of the token with an accessor ID, or "" if there is no such token. While
// the primary is unavailable, it returns the last known secret. If no secret is known yet and wait
// is false, it fails with [mvcc.NotReady] instead of waiting for the primary.
func (s *Secrets) Find(accessor string, wait bool) (string, error) {
	if !s.resolvesRemotely(s.Machine.View().ACL) {
		return "", nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known == nil {
		s.known = map[string]*secret{}
	}
	e := s.known[accessor]
	if e == nil {
		e = new(secret)
		s.known[accessor] = e
	}
	if age := time.Since(e.fetchedAt); e.pending == nil && (age >= s.TokenTTL || (e.value == "" && age >= time.Second)) {
		e.pending = make(chan struct{})
		go s.fetch(accessor, e)
	}
	if pending := e.pending; e.value == "" && pending != nil {
		if !wait {
			return "", &mvcc.Error{Code: mvcc.NotReady, Text: "the token is being fetched from the primary datacenter"}
		}
		s.mu.Unlock()
		<-pending
		s.mu.Lock()
	}
	if e.value != "" {
		return e.value, nil
	}
	return "", e.err
}

func (s *Secrets) fetch(accessor string, e *secret) {
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	value, _, err := s.Remote.Read(ctx, mvcc.ReadOptions{Datacenter: s.Primary, Token: s.Tokens.Replication()}, &acl.TokenQuery{Accessor: accessor})
	token, _ := value.(*acl.Token)
	s.mu.Lock()
	defer s.mu.Unlock()
	e.err = nil
	switch {
	case mvcc.CodeOf(err) == mvcc.Denied || (token != nil && token.Secret == acl.HiddenSecret):
		e.err = &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: certificate_tokens and sasl_tokens need a replication token with acl:write"}
	case err != nil:
		e.err = &mvcc.Error{Code: mvcc.NotReady, Text: s.remoteError(err).Error()}
	case token == nil || token.Local:
		e.value = ""
	default:
		e.value = string(token.Secret)
	}
	close(e.pending)
	e.pending, e.fetchedAt = nil, time.Now()
}
