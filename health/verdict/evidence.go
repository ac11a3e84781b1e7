package verdict

import (
	"time"

	"github.com/muster-sd/muster/health/overview"
)

// Evidence is what is known about a datacenter.
type Evidence struct {
	KnownLeader bool
	// LastContactSeconds is for how long the responding server may have missed changes.
	LastContactSeconds int
	// Held counts the instances that the agent holds because the servers have lost them.
	Held int
	// The following are as in [overview.Report].
	Restricted       bool
	Servers, Clients overview.Agents
	Totals           overview.Totals
	Services         []overview.Service
	Removed          []Removal
	AbsentDrains     []overview.AbsentDrain
	// Diagnosis is nil if the servers and hosts were not examined. NotExamined is then the reason.
	Diagnosis   *Diagnosis
	NotExamined string
}

// Removal is an [overview.Removal]. Only Service and Failed affect the verdict.
type Removal struct {
	Service      string
	Time         time.Time
	Lost, Failed bool
}

// Diagnosis is the result of an examination.
type Diagnosis struct {
	Causes    []Cause
	Unchecked []Unchecked
	// Verdict is nil before 0.8.
	Verdict *Assessment
}

// Cause is a fault that an examination has found.
type Cause struct {
	Severity             Level
	Check, Kind, Summary string
	Nodes, Services      []string
	// Urgent is set unless the fault is Deliberate, or the catalog showed it during the examination.
	Urgent, Deliberate bool
}

// Unchecked is a part of an examination that was impossible.
type Unchecked struct{ Reason string }

// Assessment dates an examination.
type Assessment struct {
	// Began is zero before 0.9, whose examiners do not mark all warnings as urgent.
	Began time.Time
}
