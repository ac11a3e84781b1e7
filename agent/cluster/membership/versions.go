package membership

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

// VersionTag is the gossip tag in which a server announces its protocol version, which is the
// newest format of Raft log entries that it can apply.
const VersionTag = "log_vsn"

// Versions decides which commands may be proposed during a rolling upgrade. An older server cannot
// apply the commands of a newer release. Each server therefore announces its protocol version in
// [VersionTag], and a command is rejected until all servers support it.
type Versions struct {
	Members *Members
	// Needs has the minimum protocol version of each command. If it is nil, the built-in table
	// applies.
	Needs state.Needs
	// Own overrides this server's protocol version if it is positive.
	Own int
	// Machine is this server's state machine. It is nil on a client agent.
	Machine *state.Machine
}

// logVersion returns the protocol version of a server, or zero if the server announces none.
func logVersion(m gossip.Member) int {
	version, _ := strconv.Atoi(m.Tags[VersionTag])
	return version
}

// MayPropose reports whether all other live servers support a protocol version. It ignores absent
// servers, so it is sufficient only for commands that an older server may safely skip.
func (v *Versions) MayPropose(version int) bool {
	return version <= state.PreviousVersion || !slices.ContainsFunc(v.Members.Pool.Servers(), func(m gossip.Member) bool {
		return m.Status == gossip.Alive && m.ID != v.Members.ID && logVersion(m) < version
	})
}

// outdatedServers returns the names of the servers that do not support a protocol version. It
// considers live servers, and absent servers that are still in the Raft configuration. If strict is
// true, it also lists the Raft peers whose version is unknown.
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

// Admit returns an error if some server could not apply the encoded command. Both the agent that
// encodes a command and the leader call it. The encoding agent must, because an older leader does
// not know what the command requires. The leader must, because only it is sure to know all servers.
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
	if version <= state.PreviousVersion {
		return nil
	}
	// Accept the version if the replicated state records that all servers support it. Gossip cannot
	// show the version of a server that has been down since this server started.
	if v.Machine != nil && version <= v.Machine.View().Protocol() {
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

// Outdated returns an error if a running server's protocol version is lower than the version
// recorded in the log, for example after that server was downgraded. Such a server would apply
// entries incorrectly. The leader removes it from Raft, and the other servers refuse to vote for
// it, to transfer leadership to it, and to send it the state for a repair.
func (v *Versions) Outdated(id string) error {
	m, _ := v.Members.Server(id)
	if recorded := v.Machine.View().Protocol(); m.Status == gossip.Alive && id != v.Members.ID && logVersion(m) < recorded {
		return fmt.Errorf("server %s supports log format %d, but the cluster uses format %d: upgrade it", m.Name, logVersion(m), recorded)
	}
	return nil
}

// MayLead returns an error if a server must not become the leader, because its release is too old
// or it is [Versions.Outdated].
func (v *Versions) MayLead(id string) error {
	if m, ok := v.Members.Server(id); ok && m.CheckRelease() != nil {
		return m.CheckRelease()
	}
	return v.Outdated(id)
}
