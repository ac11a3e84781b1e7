package state

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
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

// kindRestore is the kind of the command [Restore].
const kindRestore = 7

// restoreDomain holds the commands that replace the state, or reset its index or time. [Restore],
// [RaiseIndex] and [ResetTime] start a new epoch, so the machine applies them through
// [View.nextEpoch], and their apply functions are never used.
var restoreDomain = domain{
	table: restoreTable,
	rows: []rowDecl{
		row[basis]{kind: 2, since: RestoreVersion, name: "LogBasis"},
		row[RestorePart]{kind: 3, since: RestoreVersion, name: "RestorePart", reclaimable: true},
	},
	commands: []commandDecl{
		command[RestorePart]{
			// Allow this command even if a server is absent and its protocol version is unknown.
			// The alternative would be a restore that bypasses the Raft log, which is the greater
			// risk.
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
			kind: kindRestore, since: RestoreVersion, ignoresAbsent: true, apply: notLogged[Restore],
			namedPorts: func(c *Restore) bool { return c.NamedPorts },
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

// RestorePart is both the command and the row that store one part of a gzipped snapshot, until a
// [Restore] command loads it. Part zero starts a new upload, and discards the parts of any earlier
// upload.
type RestorePart struct {
	Upload string `codec:"Upload"`
	Number uint32 `codec:"Number"`
	Data   []byte `codec:"Data"`

	// spilled is set instead of Data if the data has been moved to a temporary file.
	spilled *spilledData
}

// AbortRestore discards the parts of an upload.
type AbortRestore struct {
	Upload string `codec:"Upload"`
}

// Restore is the command that replaces the state with an uploaded snapshot. Afterwards, indexes,
// fencing tokens, etcd revisions and ZooKeeper zxids continue above any value that clients can have
// seen. The command ends all watches and ZooKeeper sessions.
type Restore struct {
	// Upload and Parts are the ID and the number of parts of the uploaded snapshot. If Upload is
	// empty, the command keeps the current data, but has all the other effects of a restore.
	Upload string `codec:"Upload,omitempty"`
	Parts  int    `codec:"Parts,omitempty"`
	// Etcd and ZooKeeper advance the revision or zxid of that store even if the store appears
	// unused, because all of its writes may have been lost.
	Etcd      bool `codec:"Etcd,omitempty"`
	ZooKeeper bool `codec:"ZooKeeper,omitempty"`
	// NewGeneration is set after a recovery from a loss of quorum. It tells agents that the servers
	// may have lost writes; see [mvcc.Generation].
	NewGeneration bool `codec:"NewGeneration,omitempty"`
	// KeepRegistrations keeps the current instances and checks of agents and shared nodes, instead
	// of reverting them to those in the snapshot.
	KeepRegistrations bool `codec:"KeepRegistrations,omitempty"`
	// RecordLineage makes the new state record which state it was restored from; see
	// [mvcc.Lineage].
	RecordLineage bool `codec:"RecordLineage,omitempty"`
	// KeepJoining extends KeepRegistrations to agents that have registered their node, but have
	// neither a serfHealth check nor a completed sync yet. The restore must not remove their
	// instances, because no cache would cover the gap. After a loss of data, client agents stop
	// serving an instance from their caches as soon as the catalog lists it.
	KeepJoining bool `codec:"KeepJoining,omitempty"`
	// ShortNumbers continues the index and the etcd revision with at most 14 digits instead of 16.
	// Lua writes numbers with only 14 digits, so its clients cannot repeat a longer one.
	//
	// Short numbers are lower than long ones. The proposer must therefore set this field only if
	// the restored data was last written by servers that all support [ShortNumbersVersion], or is
	// the running cluster's own snapshot. Otherwise an older release may already have restored the
	// same data, and given long numbers to clients.
	ShortNumbers bool `codec:"ShortNumbers,omitempty"`
	// NamedPorts must be set if the snapshot has instances with named ports. A server that was rolled
	// back then stops at this entry, instead of failing to load the snapshot and diverging.
	NamedPorts bool `codec:"NamedPorts,omitempty"`
	// KeepPolicies keeps the current traffic policies, as KeepRegistrations keeps the drains.
	KeepPolicies bool `codec:"KeepPolicies,omitempty"`
	// ReviveTokens restores the snapshot's ACL tokens even if they have an [acl.DeletedToken] row.
	ReviveTokens bool `codec:"ReviveTokens,omitempty"`
}

// RaiseIndex is the command that raises the index of the state, and therefore of every response, to
// at least Floor.
type RaiseIndex struct {
	Floor uint64 `codec:"Floor"`
}

// ResetTime is the command that sets the state's time back to the time of its own log entry. It is
// needed after a leader's clock was ahead, because the state's time otherwise never decreases.
type ResetTime struct{}

// TimeDelays is the command that enables timed lock delays. Lock delays that start afterwards last
// until the leader ends them with [kv.EndDelays], instead of ending by the wall clock.
//
// The leader proposes it within a second of the creation of the first session with a lock delay of
// at least [kv.MinTimedDelay]. A cluster without such sessions thus keeps the log format of earlier
// releases. Until then, a forward jump of the leader's wall clock can end a lock delay early.
type TimeDelays struct{}

// basis is the row that relates the state to this cluster's Raft log: the offset between their
// indexes, and the details of the last restore or recovery. Snapshot files omit it, because it has
// no meaning in another log.
type basis struct {
	// Offset is added to a Raft index to give the index of the state.
	Offset uint64 `codec:"Offset,omitempty"`
	// Upload is the ID of the upload that the last [Restore] used.
	Upload      string `codec:"Upload,omitempty"`
	TimedDelays bool   `codec:"TimedDelays,omitempty"`
	// Recovery is the index of the last recovery from a loss of quorum, and Survived is the index
	// of the state from which that recovery started. Any writes between the two indexes were lost.
	Recovery uint64 `codec:"Recovery,omitempty"`
	Survived uint64 `codec:"Survived,omitempty"`
	// These fields say which earlier writes survived the last restore or recovery. They store the
	// fields Began, Cluster, First and Last of [mvcc.Lineage].
	Began         uint64 `codec:"Began,omitempty"`
	SourceCluster uint64 `codec:"SourceCluster,omitempty"`
	SourceFirst   uint64 `codec:"SourceFirst,omitempty"`
	SourceLast    uint64 `codec:"SourceLast,omitempty"`
	// Predecessor is the hexadecimal ID of the cluster from whose data this cluster was recovered.
	// Forked is the last index whose write both clusters have in common.
	Predecessor string `codec:"Predecessor,omitempty"`
	Forked      uint64 `codec:"Forked,omitempty"`
}

func (v *View) basis() basis {
	if b, ok := v.restore.basis.Get("", nil); ok {
		return *b
	}
	return basis{}
}

// LogIndex converts a state index, as clients see it, to the Raft index of its log entry. The index
// must be from v's epoch. The two differ after a restore, which raises the state's index by an
// offset because Raft cannot safely skip indexes.
func (v *View) LogIndex(index uint64) uint64 { return index - min(index, v.basis().Offset) }

// Upload returns the ID of the snapshot upload whose parts v holds for a restore in progress, or ""
// if there is none.
func (v *View) Upload() string {
	if first, ok := v.restore.parts.Get(partKey(0), nil); ok {
		return first.Upload
	}
	return ""
}

// Restored reports whether the last [Restore] used the upload with the given ID.
func (v *View) Restored(upload string) bool { return v.basis().Upload == upload }

// TimedDelays reports whether the leader's timers end long lock delays, which is the case once
// [TimeDelays] has been applied.
func (v *View) TimedDelays() bool { return v.basis().TimedDelays }

// ProvenVersion returns a protocol version that all servers are known to support. It is the version
// recorded by [RecordProtocol] if there is one. Otherwise it is derived from the features that v
// already uses.
func (v *View) ProvenVersion() int {
	switch {
	case v.Protocol() > 0:
		return v.Protocol()
	case v.restore.basis.Len()+v.restore.parts.Len() > 0:
		return RestoreVersion
	case v.UsesStores() || v.ACL.Source().Cluster != "":
		return StoresVersion
	}
	return FirstVersion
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

// restoreRows holds the parts of an uploaded snapshot, and the row that relates the state's indexes
// to the Raft log; see [restoreDomain].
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
