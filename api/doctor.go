package api

import (
	"context"
	"net/http"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Doctor examines datacenters.
type Doctor interface {
	// Examine returns the faults of the datacenter in o. It authorizes the token in o, and needs no leader.
	Examine(ctx context.Context, o mvcc.ReadOptions) (Diagnosis, error)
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

// Finding is one fault.
type Finding struct {
	Severity Severity
	// Check is the stable name of the check that found it.
	Check   string
	Node    string `json:",omitempty"`
	Service string `json:",omitempty"`
	Summary string
	// Fix describes the remedy, and Command is the shell command for it.
	Fix, Command string
	// RunOn names the host on which Command must be run. It is empty if any host with access to the API will do.
	RunOn string `json:",omitempty"`
}

// Unchecked describes a part of the examination that was impossible.
type Unchecked struct{ Check, Reason string }

func examine(c *call) (any, error) {
	if c.h.Doctor == nil {
		return unimplemented(c)
	}
	o, err := c.readNow()
	if err != nil {
		return nil, err
	}
	return c.h.Doctor.Examine(c.r.Context(), o)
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
