package local

import (
	"log/slog"

	"github.com/muster-sd/muster/internal/incident"
)

// Suggested alternatives to writing directly to the catalog under a node that has an agent.
const (
	useServiceRegister   = "PUT /v1/agent/service/register on this agent, or PUT /v1/catalog/register for a node without an agent"
	useServiceDeregister = "PUT /v1/agent/service/deregister/ on this agent"
	useCheckRegister     = "PUT /v1/agent/check/register on this agent, or PUT /v1/catalog/register for a node without an agent"
	useCheckUpdate       = "PUT /v1/agent/check/update/ on this agent"
	useCheckDeregister   = "PUT /v1/agent/check/deregister/ on this agent"
	useConfiguration     = "the configuration of this agent"
)

// finding is a change that another writer made to this node's catalog entries.
type finding struct {
	message string
	key     string // "service", "check" or "node"
	id      string
	index   uint64 // Raft index of the write, or zero if it is unknown
	use     string
}

// findings collects the changes by other writers that one full sync has found. Each change is
// reported only once, even if later syncs find it again.
type findings struct {
	before map[string]uint64 // indexes from the previous full sync, by key and ID
	now    map[string]uint64
	fresh  []finding
}

func (f *findings) add(n finding) {
	name := n.key + "/" + n.id
	f.now[name] = n.index
	if last, ok := f.before[name]; !ok || last != n.index {
		f.fresh = append(f.fresh, n)
	}
}

// report logs the changes that other writers made to this node's catalog entries. With the
// attribute "index", an operator can find the writer in the history of changes. The attribute "use"
// names the API call that the writer should make instead.
func (f *findings) report(logger *slog.Logger) {
	for _, f := range f.fresh {
		logger.Warn(f.message, f.key, f.id, "index", f.index, "use", f.use, detail(f.message), incident.Reverted.Attr())
	}
}
