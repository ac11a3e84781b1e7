package state

import (
	"cmp"
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

var protocolTable = table[mvcc.Map[*RecordProtocol], protocolTxn]{
	field: func(v *View) *mvcc.Map[*RecordProtocol] { return &v.protocol },
	empty: mvcc.New[*RecordProtocol],
	rows:  mvcc.Each[*RecordProtocol],
	begin: func(t mvcc.Map[*RecordProtocol], tx *Txn) protocolTxn { return protocolTxn{t.Txn(&tx.journal)} },
}.spec()

func (tx *Txn) protocol() protocolTxn { return tx.open(protocolTable).(protocolTxn) }

// protocolDomain stores the protocol version that all servers support. Servers also advertise their
// versions by gossip, but gossip has no information about a server that has been down since before
// the others started.
var protocolDomain = domain{
	table: protocolTable,
	rows: []rowDecl{
		row[RecordProtocol]{
			kind: 4, since: recordVersion, name: "Protocol",
			fieldsSince: func(r *RecordProtocol) int { return r.Version },
		},
	},
	commands: []commandDecl{
		command[RecordProtocol]{
			kind: 29, since: recordVersion, grows: never[RecordProtocol],
			fieldsSince: func(c *RecordProtocol) int { return c.Version },
			apply:       always(func(tx *Txn, c *RecordProtocol) { tx.recordProtocol(c.Version) }),
		},
	},
}

// RecordProtocol is both the command and the row that record a protocol version that all servers
// support. The recorded version never decreases, and a server that does not support it cannot join.
// Snapshot files omit the row. A restore keeps the version that is currently recorded.
type RecordProtocol struct {
	Version int `codec:"Version"`
}

// Protocol returns the version of the last [RecordProtocol], or zero if there was none. All servers
// see this value change at the same log entry, so a fix that changes the effect of a released
// command can be enabled by it.
func (v *View) Protocol() int {
	if r, ok := v.protocol.Get("", nil); ok {
		return r.Version
	}
	return 0
}

// checkProtocol returns an error if a recorded protocol version is newer than this release
// supports. Commands may have different effects under that version, so this release must not apply
// them even if it can decode them.
func checkProtocol(version int) error {
	if version > ProtocolVersion {
		return fmt.Errorf("a log of protocol version %d needs a newer Muster: this release supports protocol version %d", version, ProtocolVersion)
	}
	return nil
}

func (tx *Txn) recordProtocol(version int) {
	previous := tx.base.Protocol()
	if version <= previous {
		return
	}
	tx.protocol().Set("", &RecordProtocol{Version: version})
	if previous == 0 {
		tx.separateNodeIDs()
	}
}

// protocolTxn implements [tableTxn] for the recorded protocol version.
type protocolTxn struct{ *mvcc.Txn[*RecordProtocol] }

func (x protocolTxn) Load(before, after any) bool {
	r, ok := cmp.Or(after, before).(*RecordProtocol)
	if ok {
		mvcc.Load(x.Txn, "", r, after != nil)
	}
	return ok
}
