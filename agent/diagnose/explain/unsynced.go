package explain

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// localOnly returns the instances of a service that are registered with this agent, but have not
// been synced and are missing from inCatalog. It applies no ACLs.
func (e *Explainer) localOnly(service string, inCatalog map[instance]bool) (list []*apitype.LocalOnlyInstance) {
	for _, s := range e.Local.Services() {
		if !catalog.SameName(s.Name, service) || inCatalog[instanceOn(e.Node, s.ID)] {
			continue
		}
		if here, ok := e.Local.InstanceState(s.ID); ok && !here.Synced {
			list = append(list, &apitype.LocalOnlyInstance{Node: e.Node, ServiceID: s.ID, Service: s.Name, SyncProblem: e.syncProblem(&here)})
		}
	}
	return list
}

// syncProblem returns the reason why an instance has not been synced to the catalog, and the
// remedy.
func (e *Explainer) syncProblem(s *local.InstanceState) apitype.SyncProblem {
	if err := e.Pool.Refused(); err != nil {
		return apitype.SyncProblem{
			Cause: "sync is paused while the gossip pool rejects this agent: " + err.Error(),
			Fix:   "resolve that conflict; the agent's log has the details",
		}
	}
	if s.Refused {
		return *rejection(s)
	}
	return apitype.SyncProblem{Cause: "the agent has not synced it yet", Fix: "if this persists, look for sync errors in the agent's log"}
}

// rejection explains why the servers rejected an instance. It returns nil if they did not.
func rejection(s *local.InstanceState) *apitype.SyncProblem {
	if !s.Refused {
		return nil
	}
	if check, ok := errors.AsType[*local.NodeCheckError](s.Rejection); ok {
		return &apitype.SyncProblem{
			Cause: fmt.Sprintf("the node's check %q is critical, and the servers rejected that check", check.ID),
			Fix:   `make the check pass, and run "muster doctor" for the cause of its rejection`,
		}
	}
	switch code := mvcc.CodeOf(s.Rejection); {
	case code == mvcc.NotUpgraded:
		return &apitype.SyncProblem{Cause: fmt.Sprint("its registration waits, because ", s.Rejection), Fix: "upgrade those servers; the agent then registers it"}
	case code == mvcc.DiskFull:
		return &apitype.SyncProblem{Cause: fmt.Sprint("the servers rejected its registration: ", s.Rejection), Fix: "free that space; the agent then registers it again"}
	case code != mvcc.Denied:
		return &apitype.SyncProblem{Cause: fmt.Sprint("the servers rejected its registration: ", s.Rejection), Fix: "correct the registration"}
	}
	// The server's "permission denied" message is not quoted, because it contains the accessor ID
	// of the token.
	return &apitype.SyncProblem{
		Cause: fmt.Sprintf("the servers rejected its registration, because it has no valid ACL token with service:write on %q", s.Service.Name),
		Fix:   replaceServiceToken(s),
	}
}

func replaceServiceToken(s *local.InstanceState) string {
	use := "register the instance again with it"
	if slices.ContainsFunc(s.Checks, func(c local.CheckDetail) bool { return c.Check.Type == check.Container }) {
		return fmt.Sprintf("give the token in acl.tokens.config_file_service_registration service:write on %q", s.Service.Name)
	}
	if s.FromFile {
		use = `set it as "token" in the service's definition; then run "muster reload"`
	}
	return fmt.Sprintf(`create a token with "muster acl token create -service-identity=%s", and %s`, safeName(s.Service.Name), use)
}

// safeName returns name for use in a suggested shell command. If the name is not a valid DNS label,
// it returns the placeholder NAME instead, because such a name is not a valid ACL identity and may
// be unsafe in a shell.
func safeName(name string) string {
	if catalog.NotInDNS(name) != "" || strings.Contains(name, ".") {
		return "NAME"
	}
	return name
}
