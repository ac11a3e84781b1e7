package rights

import (
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
)

// drainPreview authorizes a preview, and returns the filter for its result.
func (a *caller) drainPreview(q *health.DrainPreview) (filter, error) {
	if err := a.Check(drainPermission(q.Command.Target)); err != nil || q.Command.Target.Node != "" {
		return nil, err
	}
	return func(value any) (any, bool) {
		effect := value.(*health.DrainEffect)
		if effect == nil || a.node(effect.Target.Node) {
			return effect, false
		}
		shown := *effect
		shown.Target.Node = ""
		return &shown, true
	}, nil
}

// FilterResult removes what the caller may not read from the result of a command: the node that a drain has looked up.
func (r *Rights) FilterResult(v *state.View, token string, cmd any, result state.Result) state.Result {
	lookedUp := false
	switch c := cmd.(type) {
	case *health.SetDrain:
		lookedUp = c.Target.Node == ""
	case *health.DeleteDrain:
		lookedUp = c.Target.Node == ""
	}
	if !lookedUp {
		return result
	}
	return state.EditPayload(result, func(effect *health.DrainEffect) {
		if a, err := r.caller(v, token); err != nil || !a.node(effect.Target.Node) {
			effect.Target.Node = ""
		}
	})
}
