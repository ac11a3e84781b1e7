package local

import (
	"log/slog"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// What to call instead of writing to the catalog under the name of a node that
// has an agent.
const (
	useServiceRegister   = "PUT /v1/agent/service/register on this agent, or PUT /v1/catalog/register for a node without an agent"
	useServiceDeregister = "PUT /v1/agent/service/deregister/ on this agent"
	useCheckRegister     = "PUT /v1/agent/check/register on this agent, or PUT /v1/catalog/register for a node without an agent"
	useCheckUpdate       = "PUT /v1/agent/check/update/ on this agent"
	useCheckDeregister   = "PUT /v1/agent/check/deregister/ on this agent"
	useConfiguration     = "the configuration of this agent"
)

// finding is something that others wrote in the catalog under this node.
type finding struct {
	message string
	key     string // "service", "check" or "node"
	id      string
	index   uint64 // of the write; zero if the catalog does not tell
	use     string
}

// findings are those of one comparison. A write is reported once, however often
// it is found again.
type findings struct {
	before map[string]uint64 // index by key and ID, of the last comparison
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

// report logs what others wrote to the catalog under this node. The history names the
// author of a write by its index, and use is the call to make instead.
func (f *findings) report(logger *slog.Logger) {
	for _, f := range f.fresh {
		logger.Warn(f.message, f.key, f.id, "index", f.index, "use", f.use)
	}
}

// foreignService notes an instance that nobody registered at this agent.
func (c *comparison) foreignService(there *catalog.Service) {
	c.found.add(finding{c.foreign(), "service", there.ID, there.ModifyIndex, useServiceRegister})
}

// foreignCheck does the same for a check.
func (c *comparison) foreignCheck(there *health.Check) {
	c.found.add(finding{c.foreign(), "check", there.ID, there.ModifyIndex, useCheckRegister})
}

func (c *comparison) foreign() string {
	if c.keepForeign {
		return logForeignKept
	}
	return logForeign
}
