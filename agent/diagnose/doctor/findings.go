package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/text/wording"
)

// The names of the doctor's checks, which appear in the Check field of findings and notes. They
// must not change, because scripts compare them. The text output shows a finding's check in
// brackets, as in "ERROR [member]". Each [kind] of fault names its default check. The flag -skip of
// "muster doctor" accepts the codes of kinds, and not these names.
const (
	checkQuorum       = "quorum"
	checkService      = "service"
	checkServer       = "server"
	checkMember       = "member"
	checkRegistration = "registration"
	checkToken        = "token"
	checkMemory       = "memory"
	checkQuota        = "quota"
	checkBridge       = "bridge"
	checkCertificate  = "certificate"
	checkClock        = "clock"
	checkAudit        = "audit"
	checkVersion      = "version"
	checkPort         = "port"
	checkNetwork      = "network"
	checkJoin         = "join"
	checkSetting      = "setting"
	checkConfig       = "config"
	checkDisk         = "disk"
	checkLimit        = "limit"
	checkDNS          = "dns"
	checkBackup       = "backup"
	checkShared       = "shared"
	checkClient       = "client"
	checkProcess      = "process"
	checkSession      = "session"
	checkCache        = "cache"
	checkDrain        = "drain"
	checkLog          = "log"

	// checkAgent and checkAll name groups of checks in the list of what was not examined.
	// checkAgent means the checks that need an agent's report, and checkAll means any check.
	checkAgent = "agent"
	checkAll   = "all"
)

// checkOrder sorts findings of equal severity by their check. The checks that detect outages come
// first.
var checkOrder = []string{
	checkQuorum, checkService, checkServer, checkJoin, checkNetwork, checkMember, checkCache, checkSetting, checkToken, checkRegistration, checkShared, checkProcess, checkClient, checkDisk,
	checkMemory, checkQuota, checkLimit, checkBridge, checkDrain, checkCertificate, checkConfig, checkDNS, checkBackup, checkClock, checkAudit, checkVersion, checkPort,
}

// findings collects the results of one examination from checks that run concurrently. It also holds
// the caller's permissions, with which the checks omit anything that the caller may not read.
type findings struct {
	caller       *acl.Authorizer // the caller's permissions; nil if ACLs are disabled
	datacenter   string
	examiner     string      // this node's name; empty if hidden from the caller
	view         *state.View // the server's state; nil on a client agent
	omittedKinds []string    // kinds of findings that the caller asked to omit
	recent       bool        // set if the caller accepts a recent, cached result

	// The next four fields need no lock, because only one check writes each of them.
	age        time.Duration
	began      time.Time
	tolerance  *int
	leaderless bool
	// servers is done when the check of the servers has finished. That check sets the field
	// leaderless.
	servers sync.WaitGroup

	mu             sync.Mutex
	found          []apitype.Finding
	causes         []apitype.Finding // the findings in found that explain many others
	unchecked      []apitype.Unchecked
	notes          []apitype.Note
	noted, skipped map[string]int // numbers of notes and of skipped parts, by check

	relations        map[apitype.Finding]relation
	affectedServices []affectedService
	agentNotes       map[apitype.Note][]string
}

// isLeaderless waits for the check of the servers, and reports whether it has found no leader.
func (f *findings) isLeaderless() bool {
	f.servers.Wait()
	return f.leaderless
}

// sees reports whether the caller may read a resource. If not, it records in the diagnosis that
// ACLs have hidden some nodes or services.
func (f *findings) sees(r acl.Resource, name string) bool {
	if f.mayRead(r, name) {
		return true
	}
	f.skipFiltered()
	return false
}

func (f *findings) mayRead(r acl.Resource, name string) bool {
	return !lacks(f.caller, r, name, acl.Read)
}

// readsAll reports whether the caller has acl:write. That permission allows saving a snapshot, so
// such a caller can read all data anyway.
func (f *findings) readsAll() bool { return !lacks(f.caller, acl.ACL, "", acl.Write) }

func (f *findings) skipFiltered() {
	f.skip(checkAll, "The token lacks node:read or service:read for some nodes or services, so they were not examined.")
}

// add records a finding whose command the operator must run on finding.Node.
func (f *findings) add(finding apitype.Finding) { f.addOn(finding.Node, finding) }

// addCause records a finding that explains many other findings, and whose command can run on any
// host. The diagnosis lists one such finding before all others.
func (f *findings) addCause(finding apitype.Finding) {
	finding = f.addOn("", finding)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.causes = append(f.causes, finding)
}

// addOn records a finding whose command the operator must run on the given host, and returns the
// finding with its defaults filled in. The host is ignored for muster and etcdctl commands, which
// do not depend on the faulty host.
func (f *findings) addOn(host string, finding apitype.Finding) (recorded apitype.Finding) {
	k := kinds[finding.Kind]
	finding.Severity, finding.Check, finding.Unsynced = cmp.Or(finding.Severity, k.severity), cmp.Or(finding.Check, k.check), k.unsynced
	switch {
	case finding.Command == newCACommand:
	case strings.HasPrefix(finding.Command, "muster setup ") || strings.HasPrefix(finding.Command, "muster tls "):
		finding.RunOn = `the host with the output of "muster tls bootstrap"`
	case !strings.HasPrefix(finding.Command, "muster ") && !strings.HasPrefix(finding.Command, "etcdctl "):
		finding.RunOn = cmp.Or(host, f.examiner, "the host of this agent")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.found = append(f.found, finding)
	return finding
}

// note records a note, which is an observation that may be intended and is therefore not a warning.
// At most maxNotes are kept for each check.
func (f *findings) note(check, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.noted == nil {
		f.noted = map[string]int{}
	}
	f.noted[check]++
	if f.noted[check] <= maxNotes {
		f.notes = append(f.notes, apitype.Note{Check: check, Text: fmt.Sprintf(format, args...)})
	}
}

// skip records that a check could not examine something. The formatted text gives the reason.
func (f *findings) skip(check, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if u := (apitype.Unchecked{Check: check, Reason: fmt.Sprintf(format, args...)}); f.skipped[check] < maxNotes && !slices.Contains(f.unchecked, u) {
		if f.skipped == nil {
			f.skipped = map[string]int{}
		}
		f.skipped[check]++
		f.unchecked = append(f.unchecked, u)
	}
}

// skipForNow records a question that only a later examination can decide. For a caller that accepts
// a recent result, such as "muster status", it counts as not examined. Otherwise it is only a note,
// because it must not change the exit code of "muster doctor".
func (f *findings) skipForNow(check, format string, args ...any) {
	if f.recent {
		f.skip(check, format, args...)
	} else {
		f.note(check, format, args...)
	}
}

// diagnosis sorts, groups and limits the findings, and returns the final result. The caller must
// wait for all checks to return first.
func (f *findings) diagnosis() apitype.Diagnosis {
	skipped := f.dropOmittedKinds()
	slices.SortFunc(f.found, func(a, b apitype.Finding) int {
		return cmp.Or(compareHarm(a, b), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Summary, b.Summary))
	})
	groups := f.groups()
	causes := f.listCauses(groups)
	f.mergeNotes()
	if i := slices.IndexFunc(f.found, func(a apitype.Finding) bool { return slices.Contains(f.causes, a) }); i > 0 {
		f.found = slices.Concat(f.found[i:i+1], f.found[:i], f.found[i+1:])
	}
	if slices.ContainsFunc(f.found, func(a apitype.Finding) bool { return a.Check == checkNetwork && a.Severity == failure }) {
		// Drop the notes about repeated log messages. A broken link to a server causes many such
		// messages, and the link is already reported.
		f.notes = slices.DeleteFunc(f.notes, func(n apitype.Note) bool { return n.Check == checkLog })
	}
	slices.SortFunc(f.notes, compareNotes)
	out := apitype.Diagnosis{Datacenter: f.datacenter, Examiner: f.examiner, Notes: f.notes, Findings: []apitype.Finding{}, Causes: causes, Skipped: skipped, Verdict: f.assess(groups)}
	counts, checks := map[string]int{}, map[string]string{} // by kind
	for _, finding := range f.found {
		checks[finding.Kind] = finding.Check
		counts[finding.Kind]++
		if counts[finding.Kind] <= maxPerCheck {
			out.Findings = append(out.Findings, finding)
		}
	}
	for kind, n := range counts {
		if n > maxPerCheck {
			f.skip(checks[kind], "Only the first %d of %d findings of the kind %s are listed individually.", maxPerCheck, n, kind)
		}
	}
	slices.SortFunc(f.unchecked, func(a, b apitype.Unchecked) int {
		return cmp.Or(cmp.Compare(a.Check, b.Check), cmp.Compare(a.Reason, b.Reason))
	})
	out.Unchecked = append([]apitype.Unchecked{}, f.unchecked...)
	return out
}

// dropOmittedKinds removes the findings whose kinds the caller asked to omit. It returns the number
// of removed findings for each of those kinds. It runs before the findings are grouped and
// truncated. The effects of an omitted cause therefore appear as findings of their own, and omitted
// findings use up no room in the list.
func (f *findings) dropOmittedKinds() map[string]int {
	if len(f.omittedKinds) == 0 {
		return nil
	}
	counts := map[string]int{}
	for _, kind := range f.omittedKinds {
		counts[kind] = 0
	}
	f.found = slices.DeleteFunc(f.found, func(finding apitype.Finding) bool {
		_, accepted := counts[finding.Kind]
		if accepted {
			counts[finding.Kind]++
		}
		return accepted
	})
	return counts
}

// compareHarm orders findings by their severity, and then by their check.
func compareHarm(a, b apitype.Finding) int {
	return cmp.Or(cmp.Compare(a.Severity, b.Severity), // "error" sorts before "warning"
		cmp.Compare(slices.Index(checkOrder, a.Check), slices.Index(checkOrder, b.Check)))
}

// plainTimeout replaces context.DeadlineExceeded with the error "timed out", which is clearer to
// operators. It returns other errors unchanged.
func plainTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("timed out")
	}
	return err
}

// first returns the first n elements of list, or the whole list if it is shorter.
func first[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// shorten joins the lines of text into one line. If that is longer than maxTextBytes, it truncates
// the line and appends "...".
func shorten(text string) string {
	text = strings.ReplaceAll(strings.TrimSpace(text), "\n", "; ")
	if len(text) > maxTextBytes {
		return wording.ValidStart(text, maxTextBytes) + "..."
	}
	return text
}

// nameList formats the distinct names as a sorted, comma-separated list. After maxNames names, it
// only counts the rest, as in "and 3 more".
func nameList(names []string) string {
	return wording.List(slices.Compact(slices.Sorted(slices.Values(names))), maxNames)
}
