package state

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/muster-sd/muster/kv/mvcc"
)

var restoreTable = table[restoreRows, restoreTxn]{
	field: func(v *View) *restoreRows { return &v.restore },
	empty: func() restoreRows { return restoreRows{mvcc.New[*basis](), mvcc.New[*RestorePart]()} },
	rows: func(t restoreRows, yield func(any) bool) bool {
		return mvcc.Each(t.basis, yield) && mvcc.Each(t.parts, yield)
	},
	begin: func(t restoreRows, tx *Txn) restoreTxn {
		return restoreTxn{t.basis.Txn(&tx.journal), t.parts.Txn(&tx.journal)}
	},

	noHistory: true,
}.spec()

func (tx *Txn) restore() restoreTxn { return tx.open(restoreTable).(restoreTxn) }

// restoreDomain holds the commands that replace the state or move its index or time. Those that
// start a new epoch are applied by the machine, in restore.go.
var restoreDomain = domain{
	table: restoreTable,
	rows: []rowDecl{
		row[basis]{
			kind: 2, since: RestoreVersion, name: "LogBasis",
			fieldsSince: func(b *basis) int {
				if b.Predecessor != "" {
					return forkVersion
				}
				return restoreVersion(b.Recovery > 0, b.Began > 0)
			},
		},
		row[RestorePart]{kind: 3, since: RestoreVersion, name: "RestorePart", reclaimable: true},
	},
	commands: []commandDecl{
		command[RestorePart]{
			// A restore outside the log would be the greater risk.
			kind: 5, since: RestoreVersion, ignoresAbsent: true,
			apply: func(tx *Txn, c *RestorePart) Result { return outcome(tx.stage(c)) },
		},
		command[AbortRestore]{
			kind: 6, since: RestoreVersion,
			apply: always(func(tx *Txn, c *AbortRestore) {
				if tx.base.Upload() == c.Upload {
					tx.dropParts()
				}
			}),
		},
		command[Restore]{
			kind: 7, since: RestoreVersion, apply: notLogged[Restore],
			fieldsSince: func(c *Restore) int {
				return restoreVersion(c.NewGeneration || c.KeepRegistrations, c.RecordLineage || c.KeepJoining)
			},
		},
		command[RaiseIndex]{kind: 25, since: RestoreVersion, ignoresAbsent: true, apply: notLogged[RaiseIndex]},
		command[ResetTime]{kind: 26, since: RestoreVersion, apply: notLogged[ResetTime]},
		command[TimeDelays]{
			kind: 27, since: RestoreVersion,
			apply: always(func(tx *Txn, _ *TimeDelays) {
				b := tx.base.basis()
				b.TimedDelays = true
				tx.restore().basis.Set("", &b)
			}),
		},
	},
}

// restoreVersion returns the protocol version of a restore, or of its result, that uses the given features.
func restoreVersion(generation, lineage bool) int {
	switch {
	case lineage:
		return LineageVersion
	case generation:
		return GenerationVersion
	}
	return RestoreVersion
}

// RestorePart stores a part of a gzipped snapshot until a [Restore] uses it. Part zero discards
// any other upload.
type RestorePart struct {
	Upload string `codec:"Upload"`
	Number uint32 `codec:"Number"`
	Data   []byte `codec:"Data"`

	// spilled replaces Data in a row whose data is in a temporary file.
	spilled *spilledData
}

// AbortRestore discards the parts of an upload.
type AbortRestore struct {
	Upload string `codec:"Upload"`
}

// Restore replaces the state with an uploaded snapshot. It continues above every index, fencing
// token, revision and zxid that clients can have seen, and ends all watches and ZooKeeper sessions.
type Restore struct {
	// Upload and Parts identify the snapshot. Without them the data stays as it is.
	Upload string `codec:"Upload,omitempty"`
	Parts  int    `codec:"Parts,omitempty"`
	// Etcd and ZooKeeper advance the numbers of a store even if it is unused, because its first
	// writes may have been lost.
	Etcd      bool `codec:"Etcd,omitempty"`
	ZooKeeper bool `codec:"ZooKeeper,omitempty"`
	// NewGeneration is set after a recovery from quorum loss; see [mvcc.Generation].
	NewGeneration bool `codec:"NewGeneration,omitempty"`
	// KeepRegistrations carries the instances and checks of agents and shared nodes into the snapshot's state.
	KeepRegistrations bool `codec:"KeepRegistrations,omitempty"`
	// RecordLineage stores which state the restore began with; see [mvcc.Lineage].
	RecordLineage bool `codec:"RecordLineage,omitempty"`
	// KeepJoining extends KeepRegistrations to agents that have written their node, but have neither a gossip check
	// nor a finished sync yet. Client agents stop holding an instance as soon as the catalog lists it.
	KeepJoining bool `codec:"KeepJoining,omitempty"`
}

// RaiseIndex moves the index of the state, and of every response, above Floor.
type RaiseIndex struct {
	Floor uint64 `codec:"Floor"`
}

// ResetTime sets the state's time back to that of its log entry, after a leader's clock was ahead.
type ResetTime struct{}

// TimeDelays makes later lock delays last until the leader ends them with [kv.EndDelays].
type TimeDelays struct{}

// basis is the row that says how the log is interpreted. Snapshot files omit it.
type basis struct {
	// Offset is added to a Raft index to give the index of the state.
	Offset uint64 `codec:"Offset,omitempty"`
	// Upload is that of the last [Restore].
	Upload      string `codec:"Upload,omitempty"`
	TimedDelays bool   `codec:"TimedDelays,omitempty"`
	// Recovery is the index of the last recovery, and Survived that of the state which it found. Any
	// writes between them were lost.
	Recovery uint64 `codec:"Recovery,omitempty"`
	Survived uint64 `codec:"Survived,omitempty"`
	// These are the fields of [mvcc.Lineage].
	Began         uint64 `codec:"Began,omitempty"`
	SourceCluster uint64 `codec:"SourceCluster,omitempty"`
	SourceFirst   uint64 `codec:"SourceFirst,omitempty"`
	SourceLast    uint64 `codec:"SourceLast,omitempty"`
	// Predecessor is the ID, in hexadecimal digits, of the cluster from whose data this one was recovered.
	// Forked is the last index that both histories share.
	Predecessor string `codec:"Predecessor,omitempty"`
	Forked      uint64 `codec:"Forked,omitempty"`
}

func (v *View) basis() basis {
	if b, ok := v.restore.basis.Get("", nil); ok {
		return *b
	}
	return basis{}
}

// LogIndex converts an index of v's epoch to the Raft index of its entry. The two differ after a
// restore, because Raft cannot skip indexes safely.
func (v *View) LogIndex(index uint64) uint64 { return index - min(index, v.basis().Offset) }

// Upload returns the ID of the upload whose parts v holds, or "".
func (v *View) Upload() string {
	if first, ok := v.restore.parts.Get(partKey(0), nil); ok {
		return first.Upload
	}
	return ""
}

// Restored reports whether the last [Restore] used an upload.
func (v *View) Restored(upload string) bool { return v.basis().Upload == upload }

// TimedDelays reports whether [TimeDelays] was applied.
func (v *View) TimedDelays() bool { return v.basis().TimedDelays }

// ProvenVersion returns a protocol version that all servers support, because v records or uses it.
func (v *View) ProvenVersion() int {
	switch {
	case v.Protocol() > 0:
		return v.Protocol()
	case v.restore.basis.Len()+v.restore.parts.Len() > 0:
		return RestoreVersion
	case v.UsesStores() || v.ACL.Source().Cluster != "":
		return StoresVersion
	}
	return ReleasedVersion
}

func (tx *Txn) stage(c *RestorePart) error {
	if c.Number == 0 {
		tx.dropParts()
	} else if err := tx.base.checkUpload(c.Upload, int(c.Number)); err != nil {
		return err
	}
	tx.restore().parts.Set(partKey(c.Number), c)
	return nil
}

func (v *View) checkUpload(upload string, parts int) error {
	if v.Upload() != upload || v.restore.parts.Len() != parts {
		return &mvcc.Error{Code: mvcc.NotReady, Text: fmt.Sprintf("the restore %s was interrupted by another restore or a leader change, and had no effect", upload)}
	}
	return nil
}

func (tx *Txn) dropParts() {
	for key := range tx.base.restore.parts.From("") {
		tx.restore().parts.Delete(key)
	}
}

func partKey(number uint32) string { return string(binary.BigEndian.AppendUint32(nil, number)) }

// restoreRows is the table of [restoreDomain].
type restoreRows struct {
	basis mvcc.Map[*basis]
	parts mvcc.Map[*RestorePart]
}

// restoreTxn implements [tableTxn] for restoreRows.
type restoreTxn struct {
	basis *mvcc.Txn[*basis]
	parts *mvcc.Txn[*RestorePart]
}

func (x restoreTxn) Commit() restoreRows { return restoreRows{x.basis.Commit(), x.parts.Commit()} }

// Notify does nothing, because no query reads the table.
func (x restoreTxn) Notify() {}

func (x restoreTxn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *basis:
		mvcc.Load(x.basis, "", r, after != nil)
	case *RestorePart:
		mvcc.Load(x.parts, partKey(r.Number), r, after != nil)
	default:
		return false
	}
	return true
}
