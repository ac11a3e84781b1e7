package registration

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/health/check"
)

// Identity recognizes a check whatever its ID. It is persisted, so its digests must not change between releases.
// The zero value is an unknown identity.
type Identity struct {
	// Subject is a digest of what the check tests. Checks of one instance with equal subjects are the same check.
	Subject string
	// Name and Timing are digests that only distinguish several checks with one subject, such as TTL checks.
	Name, Timing string
}

// IdentityOf returns the identity of a check.
func IdentityOf(d *check.Definition) Identity {
	target := []string{
		d.Kind(), d.HTTP, d.Method, d.Body, d.ExpectBody, d.TLSServerName, d.TCP, d.UDP, d.GRPC, d.H2PING,
		d.DockerContainerID, d.Shell, d.OSService, d.AliasNode, d.AliasService,
	}
	modes := []bool{d.DisableRedirects, d.TCPUseTLS, d.GRPCUseTLS, d.H2PingUseTLS, d.TLSSkipVerify}
	thresholds := []int{d.SuccessBeforePassing, d.FailuresBeforeWarning, d.FailuresBeforeCritical}
	return Identity{
		Subject: digest("%q %t %q %q %d", target, modes, d.ScriptArgs, d.Header, d.ExpectStatus),
		Name:    digest("%q", d.Name),
		Timing:  digest("%d %d %d %d", d.TTL, d.Interval, d.Timeout, thresholds),
	}
}

func digest(format string, values ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, format, values...))
	return hex.EncodeToString(sum[:8])
}

// FormerCheck is a check that an instance had before an edit.
type FormerCheck struct {
	ID string
	Identity
	// Failed is set if it is critical, and Remains if its ID still exists after the edit.
	Failed, Remains bool
}

// Predecessors decides whose results the checks of an instance continue after an edit. A default ID follows the position
// in a list, so it does not identify a check; an ID that the user has chosen does. The result has only the checks that do
// not continue their own ID. It maps each to the ID of a former check, or to "" if it starts with its initial status.
//
// A check with a new subject keeps the result of its ID, so that an edit takes no healthy instance out of discovery.
// But if a failed check has no successor, it may be that check with another target, and continues the failure.
func Predecessors(instance string, before []FormerCheck, after []*check.Definition) map[string]string {
	m := newMatching(instance, before, after)
	for _, namesakes := range m.split(func(i Identity) string { return i.Subject + i.Name }) {
		namesakes.pairByTiming()
	}
	for _, same := range m.split(func(i Identity) string { return i.Subject }) {
		same.pairAlike()
	}

	holders, hasFailed, lostFailure := map[string]*candidate{}, false, ""
	for _, c := range m.before {
		holders[c.ID], hasFailed = c, hasFailed || c.Failed
		if c.Failed && c.partner == nil && (c.Subject != "" || !c.Remains) {
			lostFailure = c.ID
		}
	}
	moves := map[string]string{}
	for _, c := range m.after {
		switch holder := holders[c.ID]; {
		case c.partner != nil && c.partner != holder:
			moves[c.ID] = c.partner.ID
		case c.partner != nil, holder == nil, holder.partner == nil && holder.Failed:
		case lostFailure != "":
			moves[c.ID] = lostFailure
		case holder.partner != nil && hasFailed:
			moves[c.ID] = ""
		}
	}
	return moves
}

// matching pairs the checks before an edit with those after it. Both lists are ordered by position.
type matching struct{ before, after []*candidate }

type candidate struct {
	FormerCheck
	position int
	partner  *candidate // in the other list, or nil
}

func newMatching(instance string, before []FormerCheck, after []*check.Definition) (m matching) {
	for _, c := range before {
		if n, isDefault := position(instance, c.ID); isDefault || !c.Remains {
			m.before = append(m.before, &candidate{FormerCheck: c, position: n})
		}
	}
	for _, d := range after {
		if n, isDefault := position(instance, d.ID); isDefault {
			m.after = append(m.after, &candidate{FormerCheck: FormerCheck{ID: d.ID, Identity: IdentityOf(d)}, position: n})
		}
	}
	byPosition := func(a, b *candidate) int { return cmp.Or(cmp.Compare(a.position, b.position), cmp.Compare(a.ID, b.ID)) }
	slices.SortFunc(m.before, byPosition)
	slices.SortFunc(m.after, byPosition)
	return m
}

// position returns the number in a default ID; see [check.Registration.Normalize].
func position(instance, id string) (n int, isDefault bool) {
	number, numbered := strings.CutPrefix(id, "service:"+instance+":")
	if n, err := strconv.Atoi(number); numbered && err == nil {
		return n, true
	}
	return 0, id == "service:"+instance
}

// split groups the checks by a key.
func (m matching) split(key func(Identity) string) map[string]matching {
	groups := map[string]matching{}
	for _, c := range m.before {
		g := groups[key(c.Identity)]
		groups[key(c.Identity)] = matching{append(g.before, c), g.after}
	}
	for _, c := range m.after {
		g := groups[key(c.Identity)]
		groups[key(c.Identity)] = matching{g.before, append(g.after, c)}
	}
	return groups
}

// pairByTiming pairs checks that differ in nothing else. If there are as many as before, but with other timings, those
// were edited in place, and an equal one is a coincidence.
func (m matching) pairByTiming() {
	groups, isEdited := m.split(func(i Identity) string { return i.Timing }), false
	for _, g := range groups {
		isEdited = isEdited || len(g.before) != len(g.after)
	}
	if !isEdited || len(m.before) != len(m.after) {
		for _, g := range groups {
			g.pairAlike()
		}
	}
	m.pairAlike()
}

// pairAlike pairs the remaining checks in their order. If their number has changed, it first pairs
// those that keep their IDs, and then prefers failures.
func (m matching) pairAlike() {
	before, after := unpaired(m.before), unpaired(m.after)
	if len(before) != len(after) {
		byID := map[string]*candidate{}
		for _, c := range before {
			byID[c.ID] = c
		}
		for _, c := range after {
			if holder := byID[c.ID]; holder != nil {
				c.partner, holder.partner = holder, c
			}
		}
		var failed, healthy []*candidate
		for _, c := range unpaired(before) {
			if c.Failed {
				failed = append(failed, c)
			} else {
				healthy = append(healthy, c)
			}
		}
		before, after = append(failed, healthy...), unpaired(after)
	}
	for i := range min(len(before), len(after)) {
		before[i].partner, after[i].partner = after[i], before[i]
	}
}

func unpaired(list []*candidate) []*candidate {
	return slices.DeleteFunc(slices.Clone(list), func(c *candidate) bool { return c.partner != nil })
}
