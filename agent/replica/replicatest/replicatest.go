// Package replicatest creates replica stores for the tests of other packages.
package replicatest

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// New is like [replica.New], with fakes for everything around the server.
func New(c replica.Config) *replica.Store {
	c.Peers, c.Datacenters, c.Versions, c.Members, c.Memory, c.Metrics = alone{}, alone{}, alone{}, alone{}, alone{}, alone{}
	c.LiveHeap, c.Caches, c.Logger = memory.Live, cachetest.Pool(), slog.New(slog.DiscardHandler)
	c.Budget = memory.NewAgentBudget(func() memory.Limit { return memory.None })
	return replica.New(c)
}

// alone is the surroundings of a server that has no memory limit, and reaches no other server.
type alone struct{}

func (alone) FindsLeader(context.Context) bool         { return false }
func (alone) Admit([]byte) error                       { return nil }
func (alone) FormerName(string, string) string         { return "" }
func (alone) MemoryLimits() (own, lowest memory.Limit) { return memory.None, memory.None }
func (alone) Command(any, time.Time)                   {}
func (alone) Took(string, time.Time)                   {}
func (alone) Exceeded(bool, string, bool)              {}

func (alone) Elsewhere(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return nil, mvcc.Meta{}, errors.New("no other server")
}

func (alone) Failover(context.Context, mvcc.ReadOptions, *prepared.Query) (*prepared.Found, bool) {
	return new(prepared.Found), false
}
