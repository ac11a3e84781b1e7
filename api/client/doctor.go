package client

import "context"

// Doctor examines the datacenter, as "muster doctor" does. It needs no leader, and can take up to ten seconds.
func (c *Client) Doctor(ctx context.Context) (*Diagnosis, error) {
	return fetch[Diagnosis](ctx, c, get("/v1/operator/doctor"))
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

// Finding is one fault.
type Finding struct {
	// Severity is "error" or "warning". Check is the stable name of the check that found the fault.
	Severity, Check string
	Node, Service   string `json:",omitempty"`
	// Fix describes the remedy, and Command is the shell command for it.
	Summary, Fix, Command string
	// RunOn names the host on which Command must run, if that matters.
	RunOn string `json:",omitempty"`
}

// Unchecked is a part of the examination that was impossible.
type Unchecked struct{ Check, Reason string }

// Note is a fact that may explain a problem, but also occurs in a healthy cluster.
type Note struct{ Check, Text string }
