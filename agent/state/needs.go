package state

import "fmt"

// ProtocolVersion is the newest protocol version that this release supports. It increases with each
// release that adds a command, or adds a field that changes a command's effect.
const ProtocolVersion = 14

// BaseVersion is the protocol version that the leader records as soon as all servers support it,
// and that a recovery records. A newer version is recorded only by the first log entry that needs
// it, so a cluster without such an entry can still return to the previous release.
const BaseVersion = 12

// PreviousVersion is the protocol version of the previous release. Gossip refuses older servers, so
// commands up to this version need no check.
const PreviousVersion = 13

// FirstVersion is the protocol version of the first release.
const FirstVersion = 2

// The protocol versions that introduced features, oldest first. Not every feature has a constant:
// if only the declaration of a command or row needs the version, it states the number directly.
const (
	// StoresVersion introduced the etcd and ZooKeeper stores.
	StoresVersion = 6
	// TrafficVersion introduced traffic policies.
	TrafficVersion = 6
	// MigrationVersion introduced migrations from Consul.
	MigrationVersion = 6

	// RestoreVersion introduced restores through the log, and lock delays that the leader ends.
	RestoreVersion = 7

	// BatchVersion introduced batches of etcd writes.
	BatchVersion = 8

	// recordVersion introduced [RecordProtocol].
	recordVersion = 9
	// SharedVersion introduced shared nodes, which are catalog nodes that several servers maintain
	// together.
	SharedVersion = 9
	// ClaimsVersion introduced [bridge.Claim] rows, which record the catalog name and settings of
	// each Service that a Kubernetes bridge has found.
	ClaimsVersion = 9

	// GenerationVersion introduced [mvcc.Generation], by which agents detect a loss of data, and
	// restores that keep registrations.
	GenerationVersion = 10
	// tagVersion introduced write IDs. Servers forward the ID of a write, and store a tag derived
	// from it in the log entry, so that a retried write can be recognized.
	tagVersion = 10

	// LineageVersion introduced restores and recoveries that record which state they started from
	// (see [mvcc.Lineage]), and [Restore.KeepJoining].
	LineageVersion = 11
	// drainVersion introduced drains of nodes and instances.
	drainVersion = 11

	// ShortNumbersVersion introduced indexes of at most 14 digits after a restore; see
	// [Restore.ShortNumbers].
	ShortNumbersVersion = 13
	// portsVersion introduced named ports.
	portsVersion = 13

	// TokenRecordsVersion introduced [acl.DeletedToken] rows, restores that keep traffic policies,
	// binding rules that only the leader checks, and [health.UnchangedPrefix].
	TokenRecordsVersion = 14
)

// Need is the minimum protocol version of a kind of command or row.
type Need struct {
	// Version is the protocol version that introduced the kind.
	Version int
	// Fields returns the version that a command's contents require. It may be nil.
	Fields func(cmd any) int
}

// Needs maps command kinds to their minimum protocol versions. A command is proposed
// only if every server supports that version: an unknown kind would stop a server, and
// an unknown field would make it diverge.
type Needs map[byte]Need

// Of returns the protocol version required to apply a log entry. A nil Needs has the
// versions of the declared commands.
func (n Needs) Of(entry []byte) (int, error) {
	if len(entry) == 0 {
		return 0, fmt.Errorf("the log entry is empty")
	}
	if version := formatVersion(entry); version > 0 {
		return version, nil
	}
	need := n[entry[0]]
	if spec := schema.commands.byKind[entry[0]]; n == nil && spec != nil {
		need = spec.need
	}
	if need.Fields == nil {
		return need.Version, nil
	}
	_, cmd, err := Decode(entry)
	if err != nil {
		return 0, err
	}
	return max(need.Version, need.Fields(cmd)), nil
}

// IgnoresAbsentServers reports whether a log entry may be proposed while the protocol version of an
// absent server is unknown.
func IgnoresAbsentServers(entry []byte) bool {
	return len(entry) > 0 && schema.commands.byKind[entry[0]] != nil && schema.commands.byKind[entry[0]].ignoresAbsent
}

// MinProtocol returns the protocol version that a server needs to load and serve v, and names the
// data that requires it. It visits every row.
func (v *View) MinProtocol() (version int, cause string) {
	version = FirstVersion
	if v.ACL.Source().Cluster != "" { // older servers load the replication source but ignore it
		version, cause = 6, "ACL replication"
	}
	v.Rows(func(row any) bool {
		spec := rowSpecOf(row)
		needed := spec.need.Version
		if spec.need.Fields != nil {
			needed = max(needed, spec.need.Fields(row))
		}
		if needed > version {
			version, cause = needed, spec.name
		}
		return true
	})
	return version, cause
}

// MinProtocol returns the protocol version that a server needs to replicate this machine's log
// and state, and names what requires it. It can visit every row.
func (m *Machine) MinProtocol() (version int, cause string) {
	version, cause = m.View().MinProtocol()
	if logged := int(m.logVersion.Load()); logged > version {
		return logged, "commands in the Raft log"
	}
	return version, cause
}
