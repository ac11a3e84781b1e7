package replica

import (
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

func (s *Store) mayApply(token string, cmd any) error {
	refusal := s.Enforcer.Write(s.Machine.View(), token, cmd)
	if refusal == nil {
		return nil
	}
	_, err := refusal.Split()
	return err
}
