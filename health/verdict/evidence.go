package verdict

import (
	"time"

	"github.com/muster-sd/muster/health/overview"
)

// Evidence is the input of [Judge]: an overview of the datacenter's catalog and, optionally, the
// result of an examination of its servers and hosts.
type Evidence struct {
	KnownLeader bool
	// LastContactSeconds is the length of the period in which the responding server may have missed
	// changes.
	LastContactSeconds int
	// Held is the number of instances that the agent serves from its cache because the servers have
	// lost them.
	Held int
	// Restricted and the fields that follow it are copied from the fields with the same names in
	// [overview.Report].
	Restricted       bool
	Servers, Clients overview.Agents
	Totals           overview.Totals
	Services         []overview.Service
	Removed          []Removal
	AbsentDrains     []overview.AbsentDrain
	// Diagnosis is the result of examining the servers and hosts. If they were not examined, it is
	// nil, and NotExamined gives the reason.
	Diagnosis   *Diagnosis
	NotExamined string
}

// Removal describes a service whose last instance was removed; see [overview.Removal]. Only Service
// and Failed affect the verdict.
type Removal struct {
	Service      string
	Time         time.Time
	Lost, Failed bool
}

// Diagnosis is the result of an examination of the servers and hosts, as "muster doctor" performs
// it.
type Diagnosis struct {
	Causes    []Cause
	Unchecked []Unchecked
}

// Cause is a fault that an examination has found.
type Cause struct {
	Severity        Level
	Kind, Summary   string
	Nodes, Services []string
	// Urgent is set if the fault must be listed in the verdict. That is the case unless the fault
	// is deliberate, or the catalog's overview already shows it. Deliberate is set for a warning
	// that an intentional setting can explain.
	Urgent, Deliberate bool
}

// Unchecked describes a part of an examination that could not be performed.
type Unchecked struct{ Reason string }
