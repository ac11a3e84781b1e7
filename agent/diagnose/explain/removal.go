package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
)

// removal predicts when an instance will be deregistered.
func (x *explanation) removal(out *apitype.InstanceReasons, r *state.Reason) {
	var list []apitype.Removal
	add := func(at time.Time, text string, args ...any) {
		list = append(list, apitype.Removal{At: timeOrNone(at), Text: fmt.Sprintf(text, args...)})
	}
	x.nodeRemoval(r, add)
	switch {
	case r.Service.ID == catalog.ServerService:
	case r.Shared != nil:
		sharedRemoval(r, add)
	case r.BridgeFrozen != "":
		text := fmt.Sprintf("bridge %s is frozen, and neither updates nor removes it: %s", r.Node.Meta[bridge.NodeMeta], r.BridgeFrozen)
		list = append(list, apitype.Removal{Text: text, Frozen: true})
	case r.Node.Meta[bridge.NodeMeta] != "" && r.Service.Meta[bridge.ServiceMeta] != "":
		add(time.Time{}, "bridge %s removes it when it leaves the Kubernetes Service", r.Node.Meta[bridge.NodeMeta])
	case r.Node.Meta[bridge.NodeMeta] != "":
		add(time.Time{}, "bridge %s removes it when its znode or key is deleted, or its session or lease ends", r.Node.Meta[bridge.NodeMeta])
	case out.Local != nil:
		for _, c := range out.Local.Checks {
			if c.RemoveAt != nil {
				add(*c.RemoveAt, "check %s has deregister_critical_service_after = %s", c.CheckID, c.RemoveAfter)
			}
		}
	case x.isOwnNode(r.Service.Node):
		add(time.Time{}, "it is not registered with its node's agent, which removes it at its next sync")
	default:
		x.foreignRemoval(r, add)
	}
	slices.SortStableFunc(list, func(a, b apitype.Removal) int {
		switch {
		case a.At == nil && b.At == nil:
			return 0
		case a.At == nil:
			return 1
		case b.At == nil:
			return -1
		}
		return a.At.Compare(*b.At)
	})
	out.Removal = append(out.Removal, list...)
}

// nodeRemoval predicts when the instance's node will be deregistered.
func (x *explanation) nodeRemoval(r *state.Reason, add func(time.Time, string, ...any)) {
	m, ok := x.members[strings.ToLower(r.Node.Name)]
	switch {
	case r.Shared != nil:
	case ok && m.Status == gossip.Failed:
		after := x.Pool.ForgetAfter(&m)
		add(m.Since.Add(after), "the agent on %s reports its node as failed; the leader removes a failed node after %s (reconnect_timeout)", x.Node, after)
	case ok && m.Status == gossip.Left, ok && m.Status == gossip.Leaving:
		add(time.Time{}, "its node is leaving; the leader removes the node and its services")
	case !ok && !x.remote && x.wasMember(r):
		add(time.Time{}, "its node is no longer a member; the leader removes the node and its services")
	}
}

// wasMember reports whether the instance's node has ever had an agent in the gossip pool, which its
// serfHealth check shows.
func (x *explanation) wasMember(r *state.Reason) bool {
	return slices.ContainsFunc(r.Checks, func(c state.CheckReason) bool { return c.Check.ID == health.SerfHealth })
}

// foreignRemoval predicts the deregistration of a critical instance on another node, using only
// the check definitions in the catalog.
func (x *explanation) foreignRemoval(r *state.Reason, add func(time.Time, string, ...any)) {
	if !x.wasMember(r) {
		add(time.Time{}, "manual only, because its node has no agent")
	}
	for _, c := range r.Checks {
		if c.Check.ServiceID == "" || c.Check.Status != health.Critical {
			continue
		}
		after := c.Check.Definition.DeregisterCriticalServiceAfter
		switch {
		case after > 0 && c.StatusChanged != nil:
			add(timeOf(c.StatusChanged.At).Add(after), "check %s has DeregisterCriticalServiceAfter = %s, which the check's runner must enforce", c.Check.ID, after)
		case after > 0:
			add(time.Time{}, "%s after check %s became critical, if the check's runner enforces it; %s", after, c.Check.ID, x.history.Text)
		}
	}
}
