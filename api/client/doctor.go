package client

import (
	"context"
	"net/url"
	"time"
)

// Doctor examines the datacenter for faults, as "muster doctor" does. It works without a leader,
// and can take up to ten seconds.
func (c *Client) Doctor(ctx context.Context) (*Diagnosis, error) {
	return c.DoctorExcept(ctx)
}

// DoctorExcept is like [Client.Doctor], but omits the findings of the given kinds (see
// [Finding.Kind]). An unknown kind is an error.
func (c *Client) DoctorExcept(ctx context.Context, kinds ...string) (*Diagnosis, error) {
	r := get("/v1/operator/doctor")
	r.query = url.Values{"skip": kinds}
	return fetch[Diagnosis](ctx, c, r)
}

// RecentDiagnosis is like [Client.Doctor], but may return the result of a recent examination that
// other callers share, which makes it suitable for polling.
func (c *Client) RecentDiagnosis(ctx context.Context) (*Diagnosis, error) {
	r := get("/v1/operator/doctor")
	r.query = url.Values{"recent": {""}}
	return fetch[Diagnosis](ctx, c, r)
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
	// Causes groups the findings by their cause, with the most harmful cause first.
	Causes []FindingGroup `json:",omitempty"`
	// Skipped is the number of omitted findings for each kind that the caller asked to skip.
	Skipped map[string]int `json:",omitempty"`
	// Verdict says when the examination was performed.
	Verdict *Assessment `json:",omitempty"`
}

// FindingGroup is a group of related findings. It is either a fault together with all findings that
// the fault explains, or a set of findings with the same kind and the same remedy.
type FindingGroup struct {
	// Severity is the highest severity among the group's findings. The other fields that
	// FindingGroup has in common with [Finding] describe the underlying fault.
	Severity             string
	Check, Kind, Summary string
	// Nodes and Services name the affected nodes and services.
	Nodes, Services []string `json:",omitempty"`
	// Count is the number of findings in this group. Details holds the summaries of some of those
	// findings.
	Count        int
	Details      []string `json:",omitempty"`
	Fix, Command string
	RunOn        string `json:",omitempty"`
	// Urgent is true unless the group is Deliberate, or [Client.Overview] already shows it.
	Urgent bool `json:",omitempty"`
	// Deliberate is true for a warning that can result from an intentional setting.
	Deliberate bool `json:",omitempty"`
}

// Assessment is the part of a [Diagnosis] that "muster status" shows besides the urgent causes.
type Assessment struct {
	// AgeSeconds is the time since the agents were examined.
	AgeSeconds int
	// Began is when the examination began. RefreshSeconds is the time after which the result may
	// change.
	Began          time.Time `json:",omitzero"`
	RefreshSeconds int       `json:",omitempty"`
	// Warnings counts the causes that are not urgent and that [Client.Overview] does not show.
	Warnings int
	// FailureTolerance is the number of additional servers that can fail without loss of quorum. It
	// is set only if there is a leader and at least one server is unhealthy.
	FailureTolerance *int `json:",omitempty"`
}

// Finding is one fault that an examination found.
type Finding struct {
	// Severity is "error" or "warning". Check is the stable name of the diagnostic check that found
	// the fault.
	Severity, Check string
	// Kind is the stable name of this type of fault, which [Client.DoctorExcept] accepts.
	Kind          string `json:",omitempty"`
	Node, Service string `json:",omitempty"`
	// Fix describes the remedy, and Command is the shell command for it.
	Summary, Fix, Command string
	// RunOn names the host on which Command must be run. It is empty if the host does not matter.
	RunOn string `json:",omitempty"`
	// Unsynced is true if the fault prevents the agent on Node from updating the catalog. If
	// Service is set, only that service is affected. Otherwise all of the agent's services are.
	Unsynced bool `json:",omitempty"`
}

// Unchecked names a diagnostic check that could not be performed, and gives the reason.
type Unchecked struct{ Check, Reason string }

// Note is a fact that may explain a problem, but also occurs in a healthy cluster.
type Note struct{ Check, Text string }
