package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
)

// MayOperate returns an error unless token may use the operator API. If changes is set, the token
// needs the permission to change the Autopilot configuration, and otherwise the permission to read
// it.
func (s *Store) MayOperate(token string, changes bool) error {
	if changes {
		return s.mayApply(token, &state.SetAutopilot{})
	}
	_, err := s.Enforcer.Read(s.Machine.View(), token, &state.Autopilot{})
	return err
}

// MayReplace returns an error unless token may save or restore a snapshot of the whole state. That
// requires the permission to write ACL tokens, because the state contains all tokens.
func (s *Store) MayReplace(token string) error { return s.mayApply(token, &acl.SetToken{}) }

// ScreenOperate is the check of a follower before it forwards a change of the Raft configuration; see
// [Store.screen].
func (s *Store) ScreenOperate(ctx context.Context, token string) error {
	return s.screenAs(ctx, token, &state.SetAutopilot{})
}

// ScreenReplace is the same for a restore.
func (s *Store) ScreenReplace(ctx context.Context, token string) error {
	return s.screenAs(ctx, token, &acl.SetToken{})
}

func (s *Store) screenAs(ctx context.Context, token string, cmd any) error {
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	denial, err := s.screen(held, request{token: token, cmd: cmd}, false)
	if err != nil {
		return contextErrorOr(ctx, Because(err))
	}
	if denial != nil {
		_, err = denial.Split()
	}
	return err
}

func (s *Store) mayApply(token string, cmd any) error {
	refusal := s.Enforcer.Write(s.Machine.View(), token, cmd)
	if refusal == nil {
		return nil
	}
	_, err := refusal.Split()
	return err
}
