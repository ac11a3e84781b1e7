package consensus

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Tuning holds the fields of [Config] that can change while the node runs. As in Config, zero
// selects the default.
//
// The multiplier is not included, because Raft cannot reload the timeout after which a leader steps
// down.
type Tuning struct {
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	TrailingLogs      uint64
}

// Tune applies new settings, either all of them or none. The interval takes effect after Raft next
// checks whether a snapshot is due. The other settings apply from the next snapshot.
func (n *Node) Tune(t Tuning) error {
	cfg := n.cfg
	cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = t.SnapshotThreshold, t.SnapshotInterval, t.TrailingLogs
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	if err := n.reload(func(c *raft.ReloadableConfig) {
		c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs
	}); err != nil {
		return fmt.Errorf("cannot reload the Raft settings: %w", err)
	}
	return nil
}

// Renew closes all outgoing Raft connections, so that later requests use new connections with the
// current TLS settings. Raft retries the requests that this interrupts.
func (n *Node) Renew() {
	n.transport.CloseStreams()
	n.transport.layer.closeOutgoing()
}

// Tuning returns the settings that are in effect.
func (n *Node) Tuning() Tuning {
	c := n.raft.ReloadableConfig()
	return Tuning{SnapshotThreshold: c.SnapshotThreshold, SnapshotInterval: c.SnapshotInterval, TrailingLogs: c.TrailingLogs}
}

// reload applies each change to Raft's reloadable settings in turn. It holds n.tuning throughout,
// so no other change can come in between.
func (n *Node) reload(changes ...func(*raft.ReloadableConfig)) error {
	n.tuning.Lock()
	defer n.tuning.Unlock()
	for _, change := range changes {
		c := n.raft.ReloadableConfig()
		change(&c)
		if err := n.raft.ReloadConfig(c); err != nil {
			return err
		}
	}
	return nil
}
