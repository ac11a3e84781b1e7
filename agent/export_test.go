package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// History is what the agent remembers of changes.
func (a *Agent) History() *state.History { return a.machine.History() }

// Waiting is how many readers wait now.
func (a *Agent) Waiting() int { return a.replica.Waiting() }

// Woken is how often a waiting reader was woken by a change.
func (a *Agent) Woken() uint64 { return a.replica.Woken() }

// Encoded is how many answers were encoded for all who ask the same.
func (a *Agent) Encoded() uint64 { return a.handler.Encoded() }

// Apply carries out a command for the owner of a token.
func (a *Agent) Apply(ctx context.Context, token string, cmd any) error {
	_, err := a.store.Apply(ctx, mvcc.WriteOptions{Token: token}, cmd)
	return err
}

// Store returns the store that front ends use.
func (a *Agent) Store() *store.Store { return a.store }

// SetToken gives the agent one of its own tokens.
func (a *Agent) SetToken(kind, secret string) error { return a.access.tokens.Set(kind, secret) }

// ApplyOwn carries out a command that only the leader itself may give.
func (a *Agent) ApplyOwn(ctx context.Context, cmd any) error { return a.leadership.apply(ctx, cmd) }
