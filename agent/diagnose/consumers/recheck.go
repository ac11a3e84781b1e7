package consumers

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/auth/pseudonym"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// recheckRequest is the body of [method.Recheck].
type recheckRequest struct {
	Target health.DrainTarget
	MaxAge time.Duration
}

// recheck is the part of a server's gossip request that asks an agent for fresh check results. It
// gives their maximum age instead of a point in time, so the two clocks need not agree. A delay in
// transit only makes the requirement stricter.
type recheck struct {
	// SharedNode is empty to select the agent's own node. ID is an instance's ID, or empty to
	// select all checks of the node.
	SharedNode, ID string
	MaxAge         time.Duration
}

// Recheck returns fresh results of the checks of an instance or a node, which a server of the
// datacenter in o collects. Results older than maxAge do not count. The target must be valid, and
// must name a node.
func (s *Surveyor) Recheck(ctx context.Context, o mvcc.ReadOptions, t health.DrainTarget, maxAge time.Duration) (*check.Findings, error) {
	router := s.Router
	if s.Replica != nil {
		router.Handler = s.ServeRecheck
	}
	body, _ := json.Marshal(recheckRequest{t, maxAge}) // these types always encode
	body, err := router.Call(ctx, o, method.Recheck, body)
	if err != nil {
		return nil, err
	}
	found := new(check.Findings)
	if err := json.Unmarshal(body, found); err != nil {
		return nil, fmt.Errorf("cannot decode the check results: %w", err)
	}
	return found, nil
}

// ServeRecheck handles the RPC [method.Recheck] on a server. It asks the agents that run the
// target's checks for fresh results, and sends those that the caller may read.
func (s *Surveyor) ServeRecheck(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var q recheckRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the request for check results: " + err.Error()}
	}
	caller, err := s.authorizeRecheck(ctx, r.Token, q.Target)
	if err != nil {
		return err
	}
	defer s.surveys.Add(-1)
	if s.surveys.Add(1) > maxSurveys {
		return errBusy
	}
	view, _, err := s.Replica.View(ctx, mvcc.ReadOptions{Mode: mvcc.Default})
	if err != nil {
		return err
	}
	coversNode := caller != nil && q.Target.ServiceID == ""
	if coversNode && !readsServices(caller, view, q.Target.Node) {
		return errHiddenServices
	}
	found := check.Findings{Checks: map[string]check.Finding{}}
	found.Agent = s.collectFindings(ctx, view, &q, found.Checks)
	if coversNode && !caller.DecideBelow(acl.Service, "", acl.Read).Allowed {
		hideUnsynced(found.Checks, func(id string) bool { return view.Health.Check(q.Target.Node, id) != nil })
	}
	found.SeparateWarnings()
	body, _ = json.Marshal(found) // these types always encode
	return send(rpc.Reply{Body: body})
}

// authorizeRecheck resolves the token, and requires the permissions to end a drain of the target
// and to read its node. Both results are nil if ACLs are disabled.
func (s *Surveyor) authorizeRecheck(ctx context.Context, token string, t health.DrainTarget) (*acl.Authorizer, error) {
	if s.Access == nil {
		return nil, nil
	}
	caller, err := s.Access.Authorizer(ctx, token)
	if err != nil {
		return nil, err
	}
	if t.ServiceID == "" {
		return caller, caller.Check(acl.Node, t.Node, acl.Write)
	}
	return caller, cmp.Or(caller.Check(acl.Service, t.Service, acl.Write), caller.Check(acl.Node, t.Node, acl.Read))
}

// errHiddenServices rejects a caller who may not read all services of a node. Unlike the usual
// denial, it does not name the service. The request must fail, because omitting the hidden
// services' checks could make a failed host look ready.
var errHiddenServices = &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied: the token lacks permission 'service:read' on a service of the node"}

// readsServices reports whether the caller may read all services of a node.
func readsServices(caller *acl.Authorizer, v *state.View, node string) bool {
	detail, _ := v.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	return detail == nil || !slices.ContainsFunc(detail.Services, func(s *catalog.Service) bool { return !readsService(caller, s.Name) })
}

// hideUnsynced removes the results of checks that are not in the catalog yet, because they could
// belong to a service that the caller may not read. If any of them has not passed, it adds a single
// anonymous result "pending" in their place.
func hideUnsynced(findings map[string]check.Finding, inCatalog func(id string) bool) {
	pending := false
	for id, found := range findings {
		if !inCatalog(id) {
			pending = pending || (found != check.Passed && found != check.Unverifiable)
			delete(findings, id)
		}
	}
	if pending {
		findings[pseudonym.Unknown] = check.Pending
	}
}

// collectFindings asks the agents that run the target's checks for fresh results, and adds those to
// the given map. It returns the value for [check.Findings.Agent], which says whether the agents
// responded.
func (s *Surveyor) collectFindings(ctx context.Context, v *state.View, q *recheckRequest, into map[string]check.Finding) string {
	t := q.Target
	if instance := v.Catalog.Instance(t.Node, t.ServiceID); t.ServiceID != "" && (instance == nil || !t.Selects(instance)) {
		// The ID may belong to an instance of another service, which the token may not be allowed
		// to read.
		return check.AgentSilent
	}
	part := &recheck{ID: t.ServiceID, MaxAge: q.MaxAge}
	if v.Shared.Has(t.Node) {
		part.SharedNode = t.Node
	}
	var members []gossip.Member
	for _, m := range s.Members.Members() {
		if m.Status == gossip.Alive && ((part.SharedNode != "" && m.IsServer()) || (part.SharedNode == "" && catalog.SameName(m.Name, t.Node))) {
			members = append(members, m)
		}
	}
	encoded, _ := json.Marshal(part) // these types always encode
	node, _ := v.Catalog.Node(&catalog.NodeQuery{Name: t.Node}, nil)
	switch {
	case len(members) == 0 && node != nil && v.Health.Check(t.Node, health.SerfHealth) == nil:
		return check.AgentNone
	case len(members) == 0:
		return check.AgentSilent
	case len(encoded) > maxRecheckBytes:
		return check.AgentUnsupported
	}
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	outcome := check.AgentSilent
	// Agents ignore a request without a service, so send a dummy name.
	s.ask(ctx, question{Service: []byte{0}, Recheck: part}, members, func(r *report) { outcome = mergeFindings(into, outcome, r) })
	return outcome
}

// mergeFindings adds the check results in r to the given map, and returns the updated value for
// [check.Findings.Agent]. While a shared check moves between two servers, both servers report it.
// The check then counts as passed only if both say so.
func mergeFindings(into map[string]check.Finding, outcome string, r *report) string {
	for id, found := range r.Findings {
		if into[id] == "" || into[id] == check.Passed || (into[id] == check.Warned && found != check.Passed) {
			into[id] = found
		}
	}
	if r.Findings == nil || outcome == check.AgentUnsupported {
		return check.AgentUnsupported
	}
	return check.AgentResponded
}

// findings returns fresh results for the checks of the instance id, or for all checks if id is
// empty. It looks at the given shared node, or at the agent's own node if sharedNode is empty.
func (s *Surveyor) findings(sharedNode, id string, since time.Time) map[string]check.Finding {
	if sharedNode != "" && s.Shared != nil {
		return s.Shared.Recheck(s.SharedTimers, sharedNode, id, since)
	}
	return s.Local.Recheck(id, since)
}
