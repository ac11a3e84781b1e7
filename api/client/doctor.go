package client

import (
	"context"
	"net/url"
	"time"
)

// Doctor examines the datacenter, as "muster doctor" does. It needs no leader, and can take up to ten seconds.
func (c *Client) Doctor(ctx context.Context) (*Diagnosis, error) {
	return c.DoctorExcept(ctx)
}

// DoctorExcept is like [Client.Doctor], but skips the findings of some kinds. An unknown kind is an error.
func (c *Client) DoctorExcept(ctx context.Context, kinds ...string) (*Diagnosis, error) {
	r := get("/v1/operator/doctor")
	r.query = url.Values{"skip": kinds}
	return fetch[Diagnosis](ctx, c, r)
}

// RecentDiagnosis is like [Client.Doctor], but shares a recent examination with other callers, so it suits polling.
// Agents and servers before 0.8 examine the datacenter for each call.
func (c *Client) RecentDiagnosis(ctx context.Context) (*Diagnosis, error) {
	r := get("/v1/operator/doctor")
	r.query = url.Values{"recent": {""}}
	return fetch[Diagnosis](ctx, c, r)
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
	Causes []FindingGroup `json:",omitempty"`
	// Skipped has the number of omitted findings for each kind that the caller skips. Agents and servers before 0.7 skip none, and omit it.
	Skipped map[string]int `json:",omitempty"`
	// Verdict is nil if the agent or the examiner is older than 0.8. These set neither Urgent nor Unsynced.
	Verdict *Assessment `json:",omitempty"`
}

// FindingGroup is a fault with all findings that it explains, or that have the same kind and remedy.
type FindingGroup struct {
	// Severity is the highest of its findings. The other fields that a [Finding] also has describe the fault itself.
	Severity             string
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
	// Severity is "error" or "warning". Check is the stable name of the check that found the fault.
	Severity, Check string
	// Kind is the stable name of the fault, by which a caller can skip it. Agents and servers before 0.7 omit it.
	Kind          string `json:",omitempty"`
	Node, Service string `json:",omitempty"`
	// Fix describes the remedy, and Command is the shell command for it.
	Summary, Fix, Command string
	// RunOn names the host on which Command must run, if that matters.
	RunOn string `json:",omitempty"`
	// Unsynced is set if the fault keeps the agent on Node from updating the catalog: for Service, or else for all services.
	Unsynced bool `json:",omitempty"`
}

// Unchecked is a part of the examination that was impossible.
type Unchecked struct{ Check, Reason string }

// Note is a fact that may explain a problem, but also occurs in a healthy cluster.
type Note struct{ Check, Text string }
