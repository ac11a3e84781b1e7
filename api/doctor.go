package api

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Doctor examines datacenters.
type Doctor interface {
	// Examine returns the faults of the datacenter in o. It authorizes the token in o, and needs no leader.
	Examine(ctx context.Context, o mvcc.ReadOptions) (Diagnosis, error)
}

// selectiveDoctor is a [Doctor] that can skip the findings of some kinds.
type selectiveDoctor interface {
	ExamineExcept(ctx context.Context, o mvcc.ReadOptions, kinds []string) (Diagnosis, error)
}

// sharingDoctor is a [Doctor] whose callers can share an examination.
type sharingDoctor interface {
	ExamineRecent(ctx context.Context, o mvcc.ReadOptions) (Diagnosis, error)
}

// Diagnosis is the result of an examination.
type Diagnosis struct {
	Datacenter string
	// Examiner is the agent whose view the findings describe.
	Examiner string `json:",omitempty"`
	// Findings are sorted with outages first.
	Findings  []Finding
	Unchecked []Unchecked
	Notes     []Note `json:",omitempty"`
	// Causes groups the findings, the most harmful first. Agents and servers before 0.7 omit it.
	Causes []Cause `json:",omitempty"`
	// Skipped has the number of omitted findings for each kind that the caller skips. Agents and servers before 0.7 skip none, and omit it.
	Skipped map[string]int `json:",omitempty"`
	// Verdict is nil if the agent or the examiner is older than 0.8. These set neither Urgent nor Unsynced.
	Verdict *Assessment `json:",omitempty"`
}

// Cause is a fault with all findings that it explains, or that have the same kind and remedy.
type Cause struct {
	// Severity is the highest of its findings. The other fields that a [Finding] also has describe the fault itself.
	Severity             Severity
	Check, Kind, Summary string
	// Nodes and Services are those that it affects.
	Nodes, Services []string `json:",omitempty"`
	// Count is the number of its findings, and Details has the summaries of some.
	Count        int
	Details      []string `json:",omitempty"`
	Fix, Command string
	RunOn        string `json:",omitempty"`
	// Urgent is set unless the cause is Deliberate or the overview shows it. Release 0.8 sets it for only some warnings.
	Urgent bool `json:",omitempty"`
	// Deliberate is set for a warning that can result from a deliberate setting. Agents and servers before 0.9 omit it.
	Deliberate bool `json:",omitempty"`
}

// Note is a fact that may explain a problem, but also occurs in a healthy cluster.
type Note struct{ Check, Text string }

// Severity is the urgency of a finding.
type Severity string

// An error affects clients now, or means that a component has stopped working. A warning may lead to that.
const (
	SeverityError   Severity = "error"
	SeverityWarning Severity = "warning"
)

// Assessment is the part of a [Diagnosis] that "muster status" shows besides the urgent causes.
type Assessment struct {
	// AgeSeconds is the time since the agents were examined.
	AgeSeconds int
	// Began is when that examination began, and RefreshSeconds the time after which the result may change. Both are zero before 0.9.
	Began          time.Time `json:",omitzero"`
	RefreshSeconds int       `json:",omitempty"`
	// Warnings counts the causes that are neither urgent nor shown by the overview.
	Warnings int
	// FailureTolerance is the number of further servers that may fail. It is nil unless there is a leader, and a server is unhealthy.
	FailureTolerance *int `json:",omitempty"`
}

// Finding is one fault.
type Finding struct {
	Severity Severity
	// Check is the stable name of the check that found it.
	Check string
	// Kind is the stable name of the fault, by which a caller can skip it. Agents and servers before 0.7 omit it.
	Kind    string `json:",omitempty"`
	Node    string `json:",omitempty"`
	Service string `json:",omitempty"`
	Summary string
	// Fix describes the remedy, and Command is the shell command for it.
	Fix, Command string
	// RunOn names the host on which Command must be run. It is empty if any host with access to the API will do.
	RunOn string `json:",omitempty"`
	// Unsynced is set if the fault keeps the agent on Node from updating the catalog: for Service, or else for all services.
	Unsynced bool `json:",omitempty"`
}

// Unchecked describes a part of the examination that was impossible.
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

// countFailure counts an error response. A request that its client has canceled is no failure of the agent.
func (c *call) countFailure(status int) {
	if status < http.StatusInternalServerError || c.r.Context().Err() == nil {
		c.h.Telemetry.RequestFailed(status)
	}
}

// reject responds with an error, and reports it for later examinations. rt may be nil.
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
