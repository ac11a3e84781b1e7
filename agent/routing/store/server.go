package store

import (
	"context"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The methods in this file work only on a server. They serve the etcd and ZooKeeper front ends,
// whose watches follow the state itself instead of repeating a query.

// View returns a view of the state that satisfies a consistency mode. It applies no ACLs.
func (s *Store) View(ctx context.Context, mode mvcc.Mode) (*state.View, error) {
	view, _, err := s.config.Replica.View(ctx, mvcc.ReadOptions{Mode: mode})
	return view, err
}

// Latest returns this server's newest state, without the checks that decide whether the state may
// be served to clients.
func (s *Store) Latest() *state.View { return s.config.Replica.Machine.View() }

// Trusted returns an error while this server must not serve its state, because that state is known
// to differ from the other servers'.
func (s *Store) Trusted() error { return s.config.Replica.Trusted() }

// Behind returns an error while this server is in contact with a leader, but does not keep up with
// its log.
func (s *Store) Behind() error { return s.config.Replica.Behind() }

// ObserveZnodes passes every version of the znode tree to o.
func (s *Store) ObserveZnodes(o state.ZnodeObserver) { s.config.Replica.Machine.ObserveZnodes(o) }

// ApplyHere is like [Store.Apply], and also waits until this server has applied the command.
func (s *Store) ApplyHere(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	result, err := s.Apply(ctx, o, cmd)
	if err != nil || s.Latest().Index >= result.Index {
		return result, err
	}
	held, cancel := context.WithTimeout(ctx, s.config.Replica.Hold)
	defer cancel()
	return result, s.config.Replica.WaitApplied(held, result.Index)
}

// Limited reports whether requests count against rate limits.
func (s *Store) Limited() bool { return s.config.Replica.Limited() }

// Authorize returns an error if token may not run q. It does not evaluate the query.
func (s *Store) Authorize(token string, q any) error {
	if err := s.config.Tokens.RejectRecovery(token); err != nil {
		return err
	}
	_, err := s.config.Replica.Enforcer.Read(s.Latest(), token, q)
	return err
}

// Resolve returns the permissions of a token, or nil if ACLs are disabled. It returns a different
// pointer whenever the permissions have changed.
func (s *Store) Resolve(token string) (*acl.Authorizer, error) {
	if err := s.config.Tokens.RejectRecovery(token); err != nil || s.config.Enforcer == nil {
		return nil, err
	}
	return s.config.Enforcer.Authorizer(s.Latest(), token)
}

// Znodes returns the znode permissions of a token. ACLs must be enabled. Unless wait is set, it fails
// with [mvcc.NotReady] instead of waiting for the primary datacenter.
func (s *Store) Znodes(token string, wait bool) (enforce.Znodes, error) {
	if err := s.config.Tokens.RejectRecovery(token); err != nil {
		return enforce.Znodes{}, err
	}
	if wait {
		return s.config.Enforcer.Znodes(s.Latest(), token)
	}
	return s.config.Enforcer.ZnodesNow(s.Latest(), token)
}

// Secret returns the secret of the token with an accessor ID, or "" if there is none.
func (s *Store) Secret(accessor string) (string, error) {
	starting := s.config.Replica.Ready()
	token, _ := s.Latest().ACL.Token(&acl.TokenQuery{Accessor: accessor}, nil)
	if token == nil {
		// A starting server may not have the token yet. It reports that it is not ready, which
		// clients retry, whereas they would not retry a denial.
		return "", starting
	}
	return string(token.Secret), nil
}
