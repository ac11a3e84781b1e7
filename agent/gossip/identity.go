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

	"github.com/muster-sd/muster/agent/incident"
)

// ClusterTag is the tag by which a member says which cluster it belongs to, once
// it knows: members of another are refused.
const ClusterTag = "cluster"

// UnsyncedTag marks an agent that has not completed an anti-entropy sync since it started, or that could not
// write a failure or removal while it was cut off.
const UnsyncedTag = "unsynced"

// identity is this member as it tells others of itself. Only its tags and home change while it
// runs.
type identity struct {
	name, id, datacenter string
	incarnation          uint64
	at                   netip.AddrPort // where others reach it
	server, wan          bool
	versions             versions
	published            atomic.Pointer[ownMeta]
	started              time.Time
	// home has the cluster and predecessor tags of the servers that a client agent has followed last. It may be nil.
	home atomic.Pointer[map[string]string]
}

// ownMeta is what memberlist carries with this member.
type ownMeta struct {
	meta
	raw []byte
}

// newIdentity begins an incarnation of an agent.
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

// buildMeta makes what others are told of this member with these tags.
func (i *identity) buildMeta(tags map[string]string) (*ownMeta, error) {
	m := meta{wan: i.wan, incarnation: i.incarnation, tags: i.withRequiredTags(tags)}
	raw, err := m.encode()
	if err != nil {
		return nil, err
	}
	return &ownMeta{m, raw}, nil
}

// withRequiredTags returns the tags of this member with those that every member has.
func (i *identity) withRequiredTags(tags map[string]string) map[string]string {
	out := map[string]string{"role": RoleClient, "vsn": "2", "vsn_min": "2", "vsn_max": "3"}
	maps.Copy(out, tags)
	out["dc"], out["id"] = i.datacenter, i.id
	return out
}

// candidate is this member as others see it.
func (i *identity) candidate() candidate {
	return candidate{name: i.name, at: i.at, meta: i.published.Load().meta}
}

// cluster is the cluster of this member, or empty while it is not known.
// A WAN pool has none, so none of its members is foreign.
func (i *identity) cluster() string {
	if i.wan {
		return ""
	}
	return i.published.Load().tags[ClusterTag]
}

// foreign reports whether tags are those of a member of another cluster.
func (i *identity) foreign(tags map[string]string) bool {
	ours, theirs := i.cluster(), tags[ClusterTag]
	return theirs != "" && ours != theirs && (ours != "" || i.avoids(tags))
}

// checkMember says why a member with these tags cannot be in this pool, or nil.
func (i *identity) checkMember(m meta) error {
	if err := i.checkNetwork(m); err != nil {
		return err
	}
	if err := i.checkTags(m.tags); err != nil {
		return err
	}
	if i.foreign(m.tags) && i.cluster() == "" {
		return fmt.Errorf("it belongs to cluster %s, which a recovery has separated from this agent's: %w. This agent waits for its own servers; if they are gone for good, run \"muster join\" at this agent",
			m.tags[ClusterTag], errForeign)
	}
	if i.foreign(m.tags) {
		return fmt.Errorf("it belongs to cluster %s, this agent to cluster %s: %w. %s",
			m.tags[ClusterTag], i.cluster(), errForeign, howToMove(m.tags))
	}
	return nil
}

// checkTags says why this member and one with these tags cannot be in one datacenter,
// or nil.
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

// versions are the protocol versions of a member: what it speaks, and what it
// understands.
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

// checkVersions says why members with these tags and versions do not understand each
// other, or nil.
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
