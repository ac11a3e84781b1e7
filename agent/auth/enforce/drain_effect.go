package enforce

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/agent/auth/pseudonym"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// errDrainRefused is a generic error for a refused drain. It is used if the refusal cannot be
// restated with only the names that the caller may read, because its cause no longer exists or the
// caller has lost access.
var errDrainRefused = &mvcc.Error{Code: mvcc.Conflict, Text: "the node was not in the catalog, or had the last available instance of a service"}

// drainPreview authorizes a preview on v, and returns the filter for its result.
func (a *caller) drainPreview(v *state.View, q *health.DrainPreview) (filter, error) {
	cmd := q.Command
	if err := a.Check(drainPermission(cmd.Target)); err != nil || (a.seesNodes && a.seesServices) {
		return nil, err
	}
	if !cmd.Force && cmd.Target.Service == "" { // redact the refusal now; filters do not see errors
		if err := a.drainRefusal(v, cmd); err != nil {
			return nil, err
		}
	}
	return func(value any) (any, bool) {
		effect := value.(*health.DrainEffect)
		if effect == nil {
			return effect, false
		}
		shown := *effect
		return &shown, a.redactDrain(v, cmd.Target, &shown)
	}, nil
}

// FilterResult removes what the caller may not read from the result of a command. Only drains have such results.
func (r *Enforcer) FilterResult(v *state.View, token string, cmd any, result state.Result) state.Result {
	var drain health.SetDrain
	switch c := cmd.(type) {
	case *health.SetDrain:
		drain = *c
	case *health.DeleteDrain:
		drain.Target = c.Target
	default:
		return result
	}
	a, err := r.caller(v, token)
	if err != nil { // the token was revoked after it was authorized
		a = nil
	} else if a.seesNodes && a.seesServices {
		return result
	}
	if result.Err != nil && result.Err.Code == mvcc.Conflict && (a == nil || !a.seesServices) {
		result.Err = &mvcc.Error{Code: mvcc.Conflict, Text: cmp.Or[error](a.drainRefusal(v, drain), errDrainRefused).Error()}
	}
	return state.EditPayload(result, func(effect *health.DrainEffect) { a.redactDrain(v, drain.Target, effect) })
}

// drainRefusal returns the error with which the drain cmd would be refused on v, or nil. The
// message names only services that the caller may read.
func (a *caller) drainRefusal(v *state.View, cmd health.SetDrain) error {
	forced := cmd
	forced.Force = true
	effect, err := v.Health.PlanDrain(v.Catalog, &forced)
	if err != nil {
		return err
	}
	a.redactDrain(v, cmd.Target, effect)
	if len(effect.Services) > 0 {
		return effect.Refusal()
	}
	_, err = v.Health.PlanDrain(v.Catalog, &cmd) // the node may not exist
	return err
}

// redactDrain removes the names that the caller may not read from the effect of a drain, and
// reports whether it hid anything. For the drain of an instance, it hides the node if the request
// did not name it. For the drain of a node, it replaces the names of unreadable services with
// pseudonyms.
//
// A nil caller may read nothing. redactDrain assigns new slices to effect, and does not modify the
// old ones.
func (a *caller) redactDrain(v *state.View, requested health.DrainTarget, effect *health.DrainEffect) bool {
	if requested.Service != "" {
		hides := requested.Node == "" && (a == nil || !a.node(effect.Target.Node))
		if hides {
			effect.Target.Node = ""
		}
		return hides
	}
	readable := func(service string) bool { return a != nil && a.service(service) }
	names := pseudonym.Of(v.Catalog, effect.Target.Node)
	var hidden []health.DrainedService
	for _, s := range effect.Services {
		if !readable(s.Name) {
			hidden = append(hidden, health.DrainedService{Name: names.For(s.Name), Last: s.Last, Redacted: true})
		}
	}
	slices.SortFunc(hidden, func(a, b health.DrainedService) int { return cmp.Compare(a.Name, b.Name) })
	effect.Services = slices.Concat(keep(effect.Services, func(s health.DrainedService) bool { return readable(s.Name) }), hidden)
	effect.LostTags = keep(effect.LostTags, func(l health.LostTags) bool { return readable(l.Service) })
	effect.LostPorts = keep(effect.LostPorts, func(l health.LostPorts) bool { return readable(l.Service) })
	return len(hidden) > 0
}
