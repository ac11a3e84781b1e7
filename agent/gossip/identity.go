package gossip

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/version"
)

// ClusterTag is the gossip tag that holds a member's cluster ID, once the member knows it. The pool
// rejects members whose tag names another cluster.
const ClusterTag = "cluster"

// UnsyncedTag marks an agent for whose checks the catalog may hold outdated results. The agent has
// either not completed an anti-entropy sync since it started, or could not write a failure or
// removal while it was cut off from the servers.
const UnsyncedTag = "unsynced"

// identity holds what this member announces about itself. Only the fields published and home change
// while the agent runs.
type identity struct {
	name, id, datacenter string
	incarnation          uint64
	at                   netip.AddrPort // the advertised gossip address
	server, wan          bool
	versions             versions
	published            atomic.Pointer[ownMeta]
	started              time.Time
	// home holds the [ClusterTag] and [PredecessorTag] of the last cluster that this client agent
	// belonged to, so that the agent never returns to a cluster that a recovery has replaced. It
	// may be nil.
	home atomic.Pointer[map[string]string]
	// provesKey is set if this member has a key, and enforces encryption in both directions.
	provesKey bool
}

// ownMeta is this member's metadata for memberlist, in both decoded and encoded form.
type ownMeta struct {
	meta
	raw []byte
}

// newIdentity validates this agent's name, ID and tags, and chooses a random incarnation for this
// run.
func newIdentity(cfg Config) (*identity, error) {
	self := cfg.Self
	if self.Name == "" || len(self.Name) > maxName || len(self.ID) > maxName || self.ID == "" {
		return nil, fmt.Errorf("cannot open the gossip pool: node name %q is %d bytes and node ID %q is %d bytes; each must be 1 to %d",
			self.Name, len(self.Name), self.ID, len(self.ID), maxName)
	}
	var random [8]byte
	_, _ = rand.Read(random[:])
	i := &identity{name: self.Name, id: self.ID, datacenter: cfg.Datacenter, wan: cfg.wan, started: time.Now(), incarnation: binary.BigEndian.Uint64(random[:])}
	var err error
	i.versions, err = versionsOf(i.withRequiredTags(self.Tags))
	if err != nil {
		return nil, fmt.Errorf("cannot open the gossip pool: %w", err)
	}
	own, err := i.buildMeta(self.Tags)
	if err != nil {
		return nil, err
	}
	if err := i.checkTags(own.tags); err != nil {
		return nil, fmt.Errorf("cannot open the gossip pool: this agent would be refused: %w", err)
	}
	i.published.Store(own)
	i.server = own.tags["role"] == RoleServer
	return i, nil
}

// buildMeta returns this member's metadata with the given tags. It fails if the tags cannot be
// encoded, for example because they are too large.
func (i *identity) buildMeta(tags map[string]string) (*ownMeta, error) {
	m := meta{wan: i.wan, incarnation: i.incarnation, tags: i.withRequiredTags(tags)}
	raw, err := m.encode()
	if err != nil {
		return nil, err
	}
	return &ownMeta{m, raw}, nil
}

// withRequiredTags returns a copy of tags, completed with the tags that every member must have.
func (i *identity) withRequiredTags(tags map[string]string) map[string]string {
	out := map[string]string{"role": RoleClient, "vsn": "2", "vsn_min": "2", "vsn_max": "3", version.Tag: version.Muster}
	maps.Copy(out, tags)
	out["dc"], out["id"] = i.datacenter, i.id
	if i.provesKey {
		out[keyProofTag] = "1"
	}
	return out
}

// candidate returns this agent's own name, address and tags, in the form in which other members
// check them for admission.
func (i *identity) candidate() candidate {
	return candidate{name: i.name, at: i.at, meta: i.published.Load().meta}
}

// cluster returns this member's cluster ID, or "" while the ID is unknown. It always returns "" in
// a WAN pool, so a WAN pool admits members of any cluster.
func (i *identity) cluster() string {
	if i.wan {
		return ""
	}
	return i.published.Load().tags[ClusterTag]
}

// foreign reports whether the member with the given tags belongs to another cluster. While this
// agent has no cluster ID, that is true only of the servers that [identity.avoids] rejects.
func (i *identity) foreign(tags map[string]string) bool {
	ours, theirs := i.cluster(), tags[ClusterTag]
	return theirs != "" && ours != theirs && (ours != "" || i.avoids(tags))
}

// checkMember returns an error if a member with the given metadata cannot be in this pool, because
// its kind of pool, datacenter, protocol version or cluster is incompatible.
func (i *identity) checkMember(m meta) error {
	if err := i.checkNetwork(m); err != nil {
		return err
	}
	if err := i.checkTags(m.tags); err != nil {
		return err
	}
	if i.foreign(m.tags) && i.cluster() == "" {
		return fmt.Errorf("it belongs to cluster %s, which a recovery has separated from this agent's: %w. "+
			"This agent waits for its own servers; if they are gone for good, run \"muster join\" at this agent. "+
			"If ACLs refuse that, stop this agent, delete serf/local.snapshot in its data directory "+
			"(gossip/local.snapshot if the directory came from Consul), and start the agent with the other cluster's servers in retry_join",
			m.tags[ClusterTag], errForeign)
	}
	if i.foreign(m.tags) {
		return fmt.Errorf("it belongs to cluster %s, this agent to cluster %s: %w. %s",
			m.tags[ClusterTag], i.cluster(), errForeign, howToMove(m.tags))
	}
	return nil
}

// checkTags returns an error if a member's tags lack a required key, name another datacenter, or
// announce an incompatible protocol version. A WAN pool accepts any datacenter.
func (i *identity) checkTags(tags map[string]string) error {
	for _, key := range []string{"role", "dc", "id", "vsn"} {
		if tags[key] == "" {
			return fmt.Errorf("its tags are malformed: %q is missing", key)
		}
	}
	if dc := tags["dc"]; dc != i.datacenter && !i.wan {
		return incident.OtherDatacenter.Mark(fmt.Errorf("it is in datacenter %q, but this pool is in %q", dc, i.datacenter))
	}
	return checkVersions(tags, i.versions)
}

// versions holds the protocol version that a member uses, and the range of versions that it
// supports.
type versions struct{ current, low, high int }

func versionsOf(tags map[string]string) (versions, error) {
	var v versions
	for key, to := range map[string]*int{"vsn": &v.current, "vsn_min": &v.low, "vsn_max": &v.high} {
		n, err := strconv.Atoi(tags[key])
		if err != nil || n < 0 {
			return v, fmt.Errorf("its tags are malformed: %s is %q", key, tags[key])
		}
		*to = n
	}
	return v, nil
}

// checkVersions returns an error unless this agent and the member with the given tags each support
// the protocol version that the other uses.
func checkVersions(tags map[string]string, ours versions) error {
	theirs, err := versionsOf(tags)
	if err != nil {
		return err
	}
	if theirs.current < ours.low || theirs.current > ours.high {
		return fmt.Errorf("it uses protocol version %d, but this agent supports %d to %d", theirs.current, ours.low, ours.high)
	}
	if ours.current < theirs.low || ours.current > theirs.high {
		return fmt.Errorf("it supports protocol versions %d to %d, but this agent uses %d", theirs.low, theirs.high, ours.current)
	}
	return nil
}
