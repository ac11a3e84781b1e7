package gossip

import (
	"cmp"
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/version"
)

// A release runs only beside the previous release. An older server could apply the Raft log
// differently, and an older client agent could misread responses.
//
// The pool lists an older agent as failed, even while it runs. If the agent were missing from the
// list instead, the leader would delete its node, and could not tell when that agent dies.

// CheckRelease returns an error if the member's release is too old to run beside this one.
func (m *Member) CheckRelease() error { return checkRelease(m.Tags) }

func checkRelease(tags map[string]string) error {
	release := tags[version.Tag]
	if version.Compare(release, version.Previous) >= 0 {
		return nil
	}
	return incident.OldRelease.Mark(fmt.Errorf("it runs Muster %.32s, but this agent runs only beside %s or later. "+
		"Either upgrade all agents to %[2]s first, one at a time, or stop all agents, upgrade them to this release, and start them",
		cmp.Or(release, "0.3 or earlier"), version.Previous))
}

// admitRelease returns an error if the candidate's release is too old. It then lists the candidate as
// failed, unless the pool has a member with its name already.
func (a *admission) admitRelease(c candidate, now time.Time) error {
	err := checkRelease(c.meta.tags)
	if err == nil || a.table.records[c.name] != nil {
		return err
	}
	if raw, invalid := c.meta.encode(); invalid == nil {
		a.table.addAbsent(&sharedMember{name: c.name, addr: c.at.Addr(), port: c.at.Port(), meta: raw, status: Failed}, c.meta, now)
	}
	return err
}
