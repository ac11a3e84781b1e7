package snapshots

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

// admitStores rejects a restore that some server could not load. Unless discard is true, it also
// rejects a restore that would erase all etcd or ZooKeeper data.
func (a *Manager) admitStores(view *state.View, discard bool) error {
	if err := admitVersion(view, a.Replica.Machine.View(), a.Versions.Require); err != nil {
		return err
	}
	if missing := view.MissingStores(a.Replica.Machine.View()); len(missing) > 0 && !discard {
		return &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf(
			"the restore would erase all %s data, because the snapshot has none; to restore it anyway, use -discard-stores (?discard-stores in the HTTP API)",
			strings.Join(missing, " and "))}
	}
	return nil
}

// admitVersion rejects a snapshot that needs a newer protocol version than some server supports. It
// skips the check if the current state already needs that version. Every server must then support
// it, including a server that is down, whose version gossip may not know.
func admitVersion(view, current *state.View, require func(version int) error) error {
	needed, cause := view.MinProtocol()
	if proven, _ := current.MinProtocol(); needed <= proven {
		return nil
	}
	if err := require(needed); err != nil {
		return &mvcc.Error{Code: mvcc.CodeOf(err), Text: fmt.Sprintf("cannot restore a snapshot with %s data: %v", cause, err)}
	}
	return nil
}
