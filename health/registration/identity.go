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

// Identity is a fingerprint of a check's definition, with which the agent recognizes the check
// after its ID has changed. Identities are persisted, so the digests must not change between
// releases. The zero value means that the identity is unknown.
type Identity struct {
	// Subject is a digest of the check's kind, target and request. Two checks of one instance with
	// the same Subject test the same thing.
	Subject string
	// Name is a digest of the check's name, and Timing of its durations and thresholds. They are
	// used only to tell apart several checks with the same Subject, such as TTL checks.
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

// FormerCheck describes a check that an instance had before its list of checks was edited.
type FormerCheck struct {
	ID string
	Identity
	// Failed is set if the check was critical. Remains is set if a check with this ID still exists
	// after the edit.
	Failed, Remains bool
}

// Predecessors decides which check results carry over when an instance's list of checks is edited.
// A default check ID, such as service:web:2, depends on the position in the list, so after the edit
// the same ID can belong to a different check. Predecessors therefore matches new checks to former
// checks by their [Identity]:
//
//   - A check with an explicit ID keeps the result stored under that ID.
//   - A check that matches a former check inherits the result of the former check.
//   - A check without a match normally keeps the result stored under its ID. Changing the target of
//     a check thus does not take a healthy instance out of discovery.
//   - The exception is an edit that also leaves a failed former check without a match. The new
//     check could be that failed check with a changed target, so it inherits the failure.
//
// The returned map omits the checks that keep the result stored under their own ID. For every other
// check, it maps the check's ID to the ID of the former check whose result it inherits, or to "" if
// the check starts with its initial status.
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

// matching holds the checks of an instance from before and after an edit, so that they can be
// paired. Both lists are sorted by the position in their default IDs.
type matching struct{ before, after []*candidate }

type candidate struct {
	FormerCheck
	position int
	partner  *candidate // the paired check in the other list, or nil
}

func newMatching(instance string, before []FormerCheck, after []*check.Definition) (m matching) {
	for _, c := range before {
		if n, isDefault := position(instance, c.ID); isDefault || !c.Remains {
			m.before = append(m.before, &candidate{FormerCheck: c, position: n})
		}
	}
	for _, d := range after {
		if n, isDefault := position(instance, d.ID); isDefault {
			m.after = append(m.after, &candidate{ID: d.ID, Identity: IdentityOf(d), position: n})
		}
	}
	byPosition := func(a, b *candidate) int { return cmp.Or(cmp.Compare(a.position, b.position), cmp.Compare(a.ID, b.ID)) }
	slices.SortFunc(m.before, byPosition)
	slices.SortFunc(m.after, byPosition)
	return m
}

// position returns the number n in a default check ID of the form service:INSTANCE:n, or 0 for the
// form service:INSTANCE. isDefault is false for any other ID. See [check.Registration.Normalize].
func position(instance, id string) (n int, isDefault bool) {
	number, numbered := strings.CutPrefix(id, "service:"+instance+":")
	if n, err := strconv.Atoi(number); numbered && err == nil {
		return n, true
	}
	return 0, id == "service:"+instance
}

// split groups the checks of both lists by the key of their identity.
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

// pairByTiming pairs checks that have the same Subject and Name, and so can differ only in Timing.
// It normally pairs checks with equal Timing first.
//
// If the edit has kept the number of these checks but changed their timings, the checks were edited
// in place. Two equal timings are then a coincidence, so the checks are paired by position only.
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

// pairAlike pairs the checks that have no partner yet, in the order of their positions. If the two
// lists have different numbers of such checks, it first pairs checks with the same ID. Among the
// remaining former checks, it then pairs the failed ones first, so that no failure is lost.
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
