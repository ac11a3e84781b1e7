package state

import (
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// factAutopilot is the name of the [Fact] that holds the Autopilot configuration.
const factAutopilot = "autopilot"

// AutopilotConfig configures Autopilot, which promotes and removes servers automatically (Consul
// API documentation, page "Operator: Autopilot").
type AutopilotConfig struct {
	// CleanupDeadServers enables the removal of failed servers, if the cluster can do without them.
	CleanupDeadServers bool `codec:"CleanupDeadServers"`
	// LastContactThreshold is the longest time that a server may go without contact with the leader
	// and still count as healthy.
	LastContactThreshold time.Duration `codec:"LastContactThreshold"`
	// MaxTrailingLogs is how many log entries a healthy server may be behind.
	MaxTrailingLogs uint64 `codec:"MaxTrailingLogs"`
	// MinQuorum is the minimum number of voters that must remain when failed servers are removed.
	MinQuorum uint64 `codec:"MinQuorum"`
	// ServerStabilizationTime is how long a new server must be healthy before it becomes a voter.
	ServerStabilizationTime time.Duration `codec:"ServerStabilizationTime"`
	// The next three fields are stored for compatibility with Consul clients. Muster ignores them.
	RedundancyZoneTag       string `codec:"RedundancyZoneTag"`
	DisableUpgradeMigration bool   `codec:"DisableUpgradeMigration"`
	UpgradeVersionTag       string `codec:"UpgradeVersionTag"`
	// CreateIndex and ModifyIndex are the Raft indexes of the first and the last
	// write.
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// DefaultAutopilot returns the Autopilot configuration that applies until one is written.
func DefaultAutopilot() AutopilotConfig {
	return AutopilotConfig{
		CleanupDeadServers:      true,
		LastContactThreshold:    200 * time.Millisecond,
		MaxTrailingLogs:         250,
		ServerStabilizationTime: 10 * time.Second,
	}
}

// Autopilot is the query for the Autopilot configuration. The result is an *[AutopilotConfig],
// which is nil if no configuration has been written yet.
type Autopilot struct{}

// Autopilot returns the stored Autopilot configuration and true. If none has been written, it
// returns the default configuration and false.
func (v *View) Autopilot() (AutopilotConfig, bool) {
	if c := v.autopilot(nil); c != nil {
		return *c, true
	}
	return DefaultAutopilot(), false
}

func (v *View) autopilot(w *mvcc.Watch) *AutopilotConfig {
	f, ok := v.facts.Get(factAutopilot, w)
	if !ok {
		return nil
	}
	return mustReadAutopilot(f)
}

// readAutopilot decodes the Autopilot configuration from the row that setAutopilot wrote.
func readAutopilot(f *Fact) (*AutopilotConfig, error) {
	c := new(AutopilotConfig)
	return c, decodeBody(f.Value, c)
}

// mustReadAutopilot is like readAutopilot, but panics on an error. Use it only for a row of a view,
// because such a row was encoded by setAutopilot or was validated when a snapshot was loaded.
func mustReadAutopilot(f *Fact) *AutopilotConfig {
	c, err := readAutopilot(f)
	if err != nil {
		panic(fmt.Sprintf("state: cannot read the Autopilot configuration: %v", err))
	}
	return c
}

func (v *View) readAutopilot(_ *Autopilot, w *mvcc.Watch) reply[*AutopilotConfig] {
	c := v.autopilot(w)
	if c == nil {
		return single(c, 0)
	}
	return single(c, c.ModifyIndex)
}

// setAutopilot applies a [SetAutopilot] command. It returns false if the compare-and-swap failed.
func (tx *Txn) setAutopilot(c *SetAutopilot) bool {
	next := c.Config
	next.CreateIndex, next.ModifyIndex = tx.index, tx.index
	var modified uint64
	if f, ok := tx.Facts().Get(factAutopilot); ok {
		old := mustReadAutopilot(f)
		next.CreateIndex, modified = old.CreateIndex, old.ModifyIndex
	}
	if c.CAS && c.Index != modified {
		return false
	}
	value, err := encodeBody(nil, &next)
	if err != nil {
		panic(fmt.Sprintf("state: %v", err))
	}
	tx.Facts().Set(factAutopilot, &Fact{Name: factAutopilot, Value: value})
	return true
}
