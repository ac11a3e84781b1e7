package api

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/text/wording"
)

// refusedRegistrations holds the most recent rejected registrations, oldest first.
type refusedRegistrations struct {
	mu   sync.Mutex
	list []apitype.RefusedRegistration
}

// RefusedRegistrations returns the most recent registrations that this agent rejected, except those
// that have succeeded since. The result is not filtered by ACLs.
func (h *Handler) RefusedRegistrations() []apitype.RefusedRegistration {
	h.refused.mu.Lock()
	defer h.refused.mu.Unlock()
	return slices.Clone(h.refused.list)
}

// note records the outcome of a registration. It removes an earlier rejection with the same
// instance ID, and adds a new one if err is not nil. It also removes a rejection with the same
// service and port, because some clients choose a new ID each time they start.
func (all *refusedRegistrations) note(body *serviceRegistration, err error) {
	r := apitype.RefusedRegistration{Service: clip(body.Name), ID: clip(body.ID), Port: cmp.Or(body.Port, body.Ports.Default()), Time: time.Now()}
	r.ID = cmp.Or(r.ID, r.Service)
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list = slices.DeleteFunc(all.list, func(old apitype.RefusedRegistration) bool {
		return old.ID == r.ID || (old.Port == r.Port && catalog.SameName(old.Service, r.Service))
	})
	if err == nil || r.Service == "" {
		return
	}
	status, text := statusOf(err)
	r.Denied, r.Reason = status == http.StatusForbidden, clip(text)
	if r.Denied {
		r.Reason = "the request had no valid ACL token with service:write"
	}
	if len(all.list) == maxRefused {
		all.list = slices.Delete(all.list, 0, 1)
	}
	all.list = append(all.list, r)
}

// clip returns a copy of text that is truncated to at most maxRefusedBytes of valid UTF-8.
func clip(text string) string {
	return strings.Clone(wording.ValidStart(text, maxRefusedBytes))
}

// addRefused adds the recently rejected registrations of the requested service to its explanation.
// It skips instances that the explanation already lists.
func (c *call) addRefused(to *apitype.ServiceReasons) {
	node := c.h.Config.NodeName
	for _, r := range c.h.RefusedRegistrations() {
		if c.isRemote() || !catalog.SameName(r.Service, c.rest) || time.Since(r.Time) > refusedTime ||
			slices.ContainsFunc(to.Instances, func(in *apitype.InstanceReasons) bool {
				return in.ServiceID == r.ID && (in.Shared || catalog.SameName(in.Node, node))
			}) ||
			slices.ContainsFunc(to.LocalOnly, func(in *apitype.LocalOnlyInstance) bool { return in.ServiceID == r.ID }) {
			continue
		}
		problem := apitype.SyncProblem{
			Cause: fmt.Sprintf("the agent rejected its registration %v ago: %s", time.Since(r.Time).Truncate(time.Second), r.Reason),
			Fix:   "remove that cause, and make the application register again",
		}
		if r.Denied {
			problem.Fix = "give the application a token with service:write on its service, and make it register again"
		}
		to.LocalOnly = append(to.LocalOnly, &apitype.LocalOnlyInstance{Node: node, ServiceID: r.ID, Service: r.Service, Refused: true, SyncProblem: problem})
	}
}
