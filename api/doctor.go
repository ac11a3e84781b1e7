package api

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Doctor examines a datacenter for faults, as "muster doctor" does.
type Doctor interface {
	// Examine returns the faults of the datacenter in o. It authorizes the token in o, and works
	// without a leader.
	Examine(ctx context.Context, o mvcc.ReadOptions) (Diagnosis, error)
}

// selectiveDoctor is a [Doctor] that can omit the findings of the given kinds (see [Finding.Kind]).
type selectiveDoctor interface {
	ExamineExcept(ctx context.Context, o mvcc.ReadOptions, kinds []string) (Diagnosis, error)
}

// sharingDoctor is a [Doctor] that can reuse a recent examination, so that several callers share
// one result.
type sharingDoctor interface {
	ExamineRecent(ctx context.Context, o mvcc.ReadOptions) (Diagnosis, error)
}

// Diagnosis is the result of examining a datacenter for faults.
type Diagnosis struct {
	Datacenter string
	// Examiner is the name of the agent that ran the examination. The findings describe what that
	// agent could see.
	Examiner string `json:",omitempty"`
	// Findings are sorted with outages first.
	Findings  []Finding
	Unchecked []Unchecked
	Notes     []Note `json:",omitempty"`
	// Causes groups the findings by their cause, with the most harmful cause first. Agents and
	// servers before release 0.7 omit it.
	Causes []Cause `json:",omitempty"`
	// Skipped is the number of omitted findings for each kind that the caller asked to skip. Agents
	// and servers before release 0.7 skip nothing, and omit this field.
	Skipped map[string]int `json:",omitempty"`
	// Verdict is nil if this agent or the examiner runs a release before 0.8. Those releases also
	// do not set [Cause.Urgent] or [Finding.Unsynced].
	Verdict *Assessment `json:",omitempty"`
}

// Cause is a group of related findings. It is either a fault together with all findings that the
// fault explains, or a set of findings with the same kind and the same remedy.
type Cause struct {
	// Severity is the highest severity among the cause's findings. The other fields that Cause has
	// in common with [Finding] describe the underlying fault.
	Severity             Severity
	Check, Kind, Summary string
	// Nodes and Services name the affected nodes and services.
	Nodes, Services []string `json:",omitempty"`
	// Count is the number of findings in this group. Details holds the summaries of some of those
	// findings.
	Count        int
	Details      []string `json:",omitempty"`
	Fix, Command string
	RunOn        string `json:",omitempty"`
	// Urgent is true unless the cause is Deliberate, or the health overview already shows it.
	// Release 0.8 sets it for only some warnings.
	Urgent bool `json:",omitempty"`
	// Deliberate is true for a warning that can result from an intentional setting. Agents and
	// servers before release 0.9 omit it.
	Deliberate bool `json:",omitempty"`
}

// Note is an observation from an examination that may explain a problem, but that can also occur in
// a healthy cluster.
type Note struct{ Check, Text string }

// Severity is the urgency of a finding.
type Severity string

// The severities of findings. An error affects clients now, or means that a component has stopped
// working. A warning describes a condition that may lead to an error.
const (
	SeverityError   Severity = "error"
	SeverityWarning Severity = "warning"
)

// Assessment summarizes a [Diagnosis] for "muster status", which shows it together with the urgent
// causes.
type Assessment struct {
	// AgeSeconds is the time since the agents were examined.
	AgeSeconds int
	// Began is when the examination began. RefreshSeconds is the time after which the result may
	// change. Both are zero in releases before 0.9.
	Began          time.Time `json:",omitzero"`
	RefreshSeconds int       `json:",omitempty"`
	// Warnings counts the causes that are not urgent and that the health overview does not show.
	Warnings int
	// FailureTolerance is the number of additional servers that can fail without loss of quorum. It
	// is set only if there is a leader and at least one server is unhealthy.
	FailureTolerance *int `json:",omitempty"`
}

// Finding is one fault that an examination found.
type Finding struct {
	Severity Severity
	// Check is the stable name of the diagnostic check that found the fault.
	Check string
	// Kind is the stable name of this type of fault, which callers use to skip such findings.
	// Agents and servers before release 0.7 omit it.
	Kind    string `json:",omitempty"`
	Node    string `json:",omitempty"`
	Service string `json:",omitempty"`
	Summary string
	// Fix describes the remedy, and Command is the shell command for it.
	Fix, Command string
	// RunOn names the host on which Command must be run. It is empty if any host with access to the API will do.
	RunOn string `json:",omitempty"`
	// Unsynced is true if the fault prevents the agent on Node from updating the catalog. If
	// Service is set, only that service is affected. Otherwise all of the agent's services are.
	Unsynced bool `json:",omitempty"`
}

// Unchecked names a diagnostic check that could not be performed, and gives the reason.
type Unchecked struct{ Check, Reason string }

func examine(c *call) (any, error) {
	if c.h.Doctor == nil {
		return unimplemented(c)
	}
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	kinds := strings.FieldsFunc(strings.Join(c.r.URL.Query()["skip"], ","), func(r rune) bool { return r == ',' || r == ' ' })
	if d, ok := c.h.Doctor.(sharingDoctor); ok && c.has("recent") {
		if len(kinds) > 0 {
			return nil, badRequest("The parameters recent and skip cannot be combined")
		}
		return d.ExamineRecent(c.r.Context(), o)
	}
	if d, ok := c.h.Doctor.(selectiveDoctor); ok && len(kinds) > 0 {
		out, err := d.ExamineExcept(c.r.Context(), o, kinds)
		if mvcc.CodeOf(err) == mvcc.Invalid {
			return nil, badRequest("%v", err)
		}
		return out, err
	}
	return c.h.Doctor.Examine(c.r.Context(), o)
}

// countFailure counts an error response in the metrics. It skips a 5xx response to a request that
// the client has canceled, because the agent is not at fault.
func (c *call) countFailure(status int) {
	if status < http.StatusInternalServerError || c.r.Context().Err() == nil {
		c.h.Telemetry.RequestFailed(status)
	}
}

// reject responds with an error, and reports the failure to [Deps.Failed] so that later diagnoses
// can mention it. rt is nil if no route matches.
func (h *Handler) reject(w http.ResponseWriter, r *http.Request, rt *route, status int, text string) {
	h.reportFailure(r, rt, status, text)
	writeText(w, status, text)
}

func (h *Handler) reportFailure(r *http.Request, rt *route, status int, reason string) {
	switch {
	case h.Failed == nil:
	case rt == nil:
		h.Failed(r, "", status, reason)
	default:
		h.Failed(r, rt.pattern, status, reason)
	}
}
