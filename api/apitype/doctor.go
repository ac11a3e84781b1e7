package apitype

import (
	"context"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Doctor examines a datacenter for faults, as "muster doctor" does.
type Doctor interface {
	// Examine returns the faults of the datacenter in o. It authorizes the token in o, and works
	// without a leader.
	Examine(ctx context.Context, o mvcc.ReadOptions, e Examination) (Diagnosis, error)
	// ServiceGauges returns, for each metric about services with problems, the number of affected
	// services and their names.
	ServiceGauges() (counts map[string]float64, names map[string][]string)
	// InstanceCounts returns the numbers of instances of all services, sorted by name.
	InstanceCounts() []health.InstanceCounts
}

// Examination holds the options of an examination.
type Examination struct {
	// Skip lists the kinds of findings to omit; see [Finding.Kind].
	Skip []string
	// Recent allows the result of a recent examination, so that several callers share one result.
	Recent bool `json:",omitempty"`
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
	Causes []Cause `json:",omitempty"`
	// Skipped is the number of omitted findings for each kind that the caller asked to skip.
	Skipped map[string]int `json:",omitempty"`
	// Verdict summarizes the diagnosis for "muster status".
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
	Urgent bool `json:",omitempty"`
	// Deliberate is true for a warning that can result from an intentional setting.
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
	// change.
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

// XDSRejection is a resource whose latest version a connected xDS client has rejected.
type XDSRejection struct {
	// Resource is the name of the rejected assignment, and Service is the assignment's service. If
	// listeners or clusters were rejected, Resource is their type URL and Service is empty.
	Resource, Service string
	// Address is the client's address, Node is its node ID, and Reason is its error message. The
	// client can put any text in Node and Reason.
	Address, Node, Reason string
}
