package state

import (
	"cmp"
	"strconv"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// trafficPolicy records a change of the service's traffic policy for each traced instance whose
// weight it changed. v is the view after the change.
func (t *tracer) trafficPolicy(at Step, v *View, old, now *health.TrafficPolicy) {
	if fold(cmp.Or(now, old).Service) != t.name {
		return
	}
	for i := range t.reasons {
		s := v.Catalog.Instance(t.reasons[i].Service.Node, t.reasons[i].Service.ID)
		if s == nil || fold(s.Name) != t.name {
			continue
		}
		if before, after := policyWeight(old, s), policyWeight(now, s); before != after {
			t.note(i, InstanceChange{Step: at, Kind: ChangeModified, Fields: []FieldChange{{Field: "traffic policy weight", Before: before, After: after}}})
		}
	}
}

// policyWeight returns the weight or percentage that p gives an instance, or "" if it gives none.
func policyWeight(p *health.TrafficPolicy, s *catalog.Service) string {
	switch i := p.Match(s); {
	case i < 0:
		return ""
	case p.Weights[i].Percent > 0:
		return strconv.FormatFloat(p.Weights[i].Percent, 'f', -1, 64) + "%"
	default:
		return strconv.Itoa(p.Weights[i].Weight)
	}
}

func (v *View) explainDrains(r *Reason) {
	r.Drains = v.Health.DrainsOf(r.Service)
	if r.Drains != nil {
		p, _ := v.Health.TrafficPolicy(r.Service.Name, nil)
		r.PolicyDrains = policyWeight(p, v.Catalog.Instance(r.Service.Node, r.Service.ID)) == "0"
	}
}

// drain records the start, change or end of a drain for each traced instance to which the drain
// applies. v is the view after the change.
func (t *tracer) drain(at Step, v *View, old, now *health.Drain) {
	target, field := cmp.Or(now, old).Target, "drain"
	if target.ServiceID == "" {
		field = "node drain"
	}
	for _, i := range t.onNode[fold(target.Node)] {
		if s := v.Catalog.Instance(target.Node, t.reasons[i].Service.ID); s != nil && fold(s.Name) == t.name && target.Selects(s) {
			t.note(i, InstanceChange{Step: at, Kind: ChangeModified, Fields: appendField(nil, field, drainText(old), drainText(now))})
		}
	}
}

func drainText(d *health.Drain) string {
	switch {
	case d == nil:
		return ""
	case d.Reason == "":
		return "set"
	}
	return "set: " + d.Reason
}
