package apitype

import (
	"time"

	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/health/verdict"
)

// Overview is the response of GET /v1/health/overview.
type Overview struct {
	Datacenter         string
	KnownLeader        bool
	LastContactSeconds int
	// Held is the number of instances that this agent keeps in its discovery results although the
	// servers have lost them. See [HeldInstance].
	Held int `json:",omitempty"`
	// Restricted is true if ACLs hide part of the datacenter from the caller. Limited is always
	// false.
	Restricted, Limited bool
	Servers, Clients    overview.Agents
	Totals              overview.Totals
	Causes              []OverviewCause
	Services            []overview.Service
	Changes             []OverviewChange
	Removed             []OverviewRemoval      `json:",omitempty"`
	AbsentDrains        []overview.AbsentDrain `json:",omitempty"`
	HistoryBegins       *time.Time
	Verdict             *verdict.Result `json:",omitempty"`
}

// OverviewCause is a cause with its times in the format of the API.
type OverviewCause struct {
	overview.Cause
	Since, Latest *time.Time
}

// OverviewRemoval is a removal with its time in the format of the API.
type OverviewRemoval struct {
	overview.Removal
	Time *time.Time
}

// OverviewChange is a change with its time in the format of the API.
type OverviewChange struct {
	Time *time.Time
	overview.Change
}

// ExaminationDenied is the reason to pass to [Overview.Judge] if ACLs denied the examination.
const ExaminationDenied = "that requires operator:read"

// Judge combines the overview with the diagnosis d into the verdict on the datacenter's health. If
// there was no examination, d is nil and notExamined gives the reason.
func (o *Overview) Judge(d *Diagnosis, notExamined string) *verdict.Result {
	e := verdict.Evidence{KnownLeader: o.KnownLeader, LastContactSeconds: o.LastContactSeconds, Held: o.Held, Restricted: o.Restricted,
		Servers: o.Servers, Clients: o.Clients, Totals: o.Totals, Services: o.Services, AbsentDrains: o.AbsentDrains, NotExamined: notExamined}
	for _, gone := range o.Removed {
		e.Removed = append(e.Removed, verdict.Removal{Service: gone.Service, Failed: gone.Failed})
	}
	if d != nil {
		e.Diagnosis = new(verdict.Diagnosis)
		for _, c := range d.Causes {
			e.Diagnosis.Causes = append(e.Diagnosis.Causes, verdict.Cause{Severity: verdict.Level(c.Severity), Kind: c.Kind, Summary: c.Summary,
				Nodes: c.Nodes, Services: c.Services, Urgent: c.Urgent, Deliberate: c.Deliberate})
		}
		for _, u := range d.Unchecked {
			e.Diagnosis.Unchecked = append(e.Diagnosis.Unchecked, verdict.Unchecked{Reason: u.Reason})
		}
	}
	return verdict.Judge(&e)
}
