package membership

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// VersionTag is the tag by which a server tells which version of the log it reads.
const VersionTag = "log_vsn"

// Versions knows what may be proposed. While a cluster is upgraded server by server, some
// servers cannot apply what others already can. Each tells in its tags which version of the
// log it reads, and nothing is proposed that one of them could not apply.
type Versions struct {
	Members *Members
	// Needs are what commands ask of all servers; nil is what they really do.
	Needs state.Needs
	// Own, if it is positive, replaces the protocol version of this server.
	Own int
	// Machine is nil on a client agent.
	Machine *state.Machine
}

// logVersion is the version of the log that a server reads. One that tells none is as
// old as a release can be.
func logVersion(m gossip.Member) int {
	version, err := strconv.Atoi(m.Tags[VersionTag])
	if err != nil {
		return state.ReleasedVersion
	}
	return version
}

// MayPropose reports whether all servers that live read a version of the log: enough
// for what one that does not know it may skip.
func (v *Versions) MayPropose(version int) bool {
	return !slices.ContainsFunc(v.Members.Pool.Servers(), func(m gossip.Member) bool {
		return m.Status == gossip.Alive && m.ID != v.Members.ID && logVersion(m) < version
	})
}

// outdatedServers names the servers that do not read a version of the log: of those that live, and
// of those that are away and will come back to their place in Raft. If strict is set, that
// includes those whose version is unknown.
func (v *Versions) outdatedServers(version int, strict bool) []string {
	known := map[string]bool{v.Members.ID: true}
	peers := map[string]bool{}
	for _, p := range v.Members.Peers() {
		peers[p.ID] = true
	}
	var behind []string
	if v.Own > 0 && v.Own < version {
		behind = append(behind, "this server")
	}
	for _, m := range v.Members.Pool.Servers() {
		if m.ID == v.Members.ID || (m.Status != gossip.Alive && !peers[m.ID]) {
			continue
		}
		known[m.ID] = true
		if logVersion(m) < version {
			behind = append(behind, m.Name)
		}
	}
	for id := range peers {
		if strict && !known[id] {
			behind = append(behind, "server ID "+id+" (unavailable)")
		}
	}
	slices.Sort(behind)
	return behind
}

// Admit refuses a command that some server could not apply. Whoever encodes a command
// asks, since a leader of an older version cannot know, and so does the leader, who
// alone knows all servers.
func (v *Versions) Admit(entry []byte) error {
	version, err := v.Needs.Of(entry)
	if err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	return v.require(version, !state.IgnoresAbsentServers(entry))
}

// Require returns an error that names the servers that do not support a protocol version.
func (v *Versions) Require(version int) error { return v.require(version, true) }

func (v *Versions) require(version int, strict bool) error {
	if version <= state.ReleasedVersion {
		return nil
	}
	// The state proves that the upgrade was finished. Gossip cannot prove it for a server that has
	// been down since this one started.
	if v.Machine != nil && version <= v.Machine.View().ProvenVersion() {
		return nil
	}
	behind := v.outdatedServers(version, strict)
	if len(behind) == 0 {
		return nil
	}
	return &mvcc.Error{Code: mvcc.NotUpgraded, Text: fmt.Sprintf(
		"the upgrade of the cluster is not finished: this operation requires log format %d, which these servers do not support yet: %s",
		version, strings.Join(behind, ", "))}
}

// MayJoin returns an error if a server could not replicate the log or the state.
func (v *Versions) MayJoin(id string) error {
	m, ok := v.Members.Server(id)
	if !ok || logVersion(m) >= state.ProtocolVersion {
		return nil
	}
	if needed, cause := v.Machine.MinProtocol(); logVersion(m) < needed {
		return fmt.Errorf("it supports log format %d, but the cluster's data requires format %d (%s): upgrade it", logVersion(m), needed, cause)
	}
	return nil
}

// Outdated returns an error if a running server supports an earlier protocol than the log has recorded, as after a rollback.
// Such a server applies entries wrongly.
func (v *Versions) Outdated(id string) error {
	m, _ := v.Members.Server(id)
	if recorded := v.Machine.View().Protocol(); m.Status == gossip.Alive && id != v.Members.ID && logVersion(m) < recorded {
		return fmt.Errorf("server %s supports log format %d, but the cluster uses format %d: upgrade it", m.Name, logVersion(m), recorded)
	}
	return nil
}
