package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
)

// Status is the status of a check. The catalog accepts any string. A status other than the
// constants below is unknown: like a warning, it leaves an instance available, but not passing.
type Status string

// Statuses that affect the health of an instance, from good to bad.
const (
	Passing  Status = "passing"
	Warning  Status = "warning"
	Critical Status = "critical"
)

// Known reports whether s is [Passing], [Warning] or [Critical].
func (s Status) Known() bool { return s == Passing || s == Warning || s == Critical }

// Phrase returns the words that complete "the check is". It marks an unknown status as such,
// because a reader would otherwise take "Passing" for "passing".
func (s Status) Phrase() string {
	if s.Known() {
		return string(s)
	}
	return fmt.Sprintf("in the unknown status %.64q", string(s))
}

// IDs and names of the checks that Muster creates itself.
const (
	// SerfHealth is the check that reports whether gossip considers the node alive.
	SerfHealth     = "serfHealth"
	SerfHealthName = "Serf Health Status"
	SerfAlive      = "Agent alive and reachable"
	SerfFailed     = "Agent not live or unreachable"
	// NodeMaintenance is the check that takes a node out of service.
	NodeMaintenance = "_node_maintenance"
	// ServiceMaintenancePrefix and the ID of an instance form the ID of the check
	// that takes the instance out of service.
	ServiceMaintenancePrefix = "_service_maintenance:"
)

// Check is the state of a check. It belongs to an instance if ServiceID is set, and
// to the node otherwise. Checks returned by a table are shared and must not be
// modified.
type Check struct {
	// Node is the name of the node.
	Node string `codec:"Node"`
	// ID is unique on the node.
	ID     string `codec:"ID"`
	Name   string `codec:"Name"`
	Status Status `codec:"Status"`
	// Notes is a human-readable description.
	Notes string `codec:"Notes"`
	// Output is the output of the last run.
	Output    string `codec:"Output"`
	ServiceID string `codec:"ServiceID"`
	// ServiceName and ServiceTags are copied from the instance when the check is
	// registered.
	ServiceName string   `codec:"ServiceName"`
	ServiceTags []string `codec:"ServiceTags"`
	// Type is the kind of the check, such as "http". It is empty if no agent runs the
	// check.
	Type string `codec:"Type"`
	// Interval and Timeout are durations formatted as strings, such as "10s", or empty.
	Interval    string     `codec:"Interval"`
	Timeout     string     `codec:"Timeout"`
	ExposedPort int        `codec:"ExposedPort"`
	Definition  Definition `codec:"Definition"`
	// CreateIndex and ModifyIndex are the Raft indexes at which the check was created and last
	// changed.
	CreateIndex uint64 `codec:"CreateIndex"`
	ModifyIndex uint64 `codec:"ModifyIndex"`
}

// Definition describes how to run a check that was registered directly in the catalog. It is for
// external programs that monitor nodes which have no agent.
type Definition struct {
	HTTP                           string              `codec:"HTTP"`
	TLSServerName                  string              `codec:"TLSServerName"`
	TLSSkipVerify                  bool                `codec:"TLSSkipVerify"`
	Header                         map[string][]string `codec:"Header"`
	Method                         string              `codec:"Method"`
	Body                           string              `codec:"Body"`
	DisableRedirects               bool                `codec:"DisableRedirects"`
	TCP                            string              `codec:"TCP"`
	TCPUseTLS                      bool                `codec:"TCPUseTLS"`
	UDP                            string              `codec:"UDP"`
	H2PING                         string              `codec:"H2PING"`
	H2PingUseTLS                   bool                `codec:"H2PingUseTLS"`
	OSService                      string              `codec:"OSService"`
	Interval                       time.Duration       `codec:"Interval"`
	Timeout                        time.Duration       `codec:"Timeout"`
	TTL                            time.Duration       `codec:"TTL"`
	DeregisterCriticalServiceAfter time.Duration       `codec:"DeregisterCriticalServiceAfter"`
	OutputMaxSize                  int                 `codec:"OutputMaxSize"`
	ScriptArgs                     []string            `codec:"ScriptArgs"`
	DockerContainerID              string              `codec:"DockerContainerID"`
	Shell                          string              `codec:"Shell"`
	GRPC                           string              `codec:"GRPC"`
	GRPCUseTLS                     bool                `codec:"GRPCUseTLS"`
	AliasNode                      string              `codec:"AliasNode"`
	AliasService                   string              `codec:"AliasService"`
	SessionName                    string              `codec:"SessionName"`
}

// LastModified is a row that stores a last-modified index: the Raft index of the last change to a group of
// rows, such as all checks. Name identifies the group.
type LastModified struct {
	Name  string `codec:"Name"`
	Index uint64 `codec:"Index"`
}

// Entry is an instance with its node and all checks that affect its health. The
// checks of the node come first, then those of the instance. Each group is ordered
// by ID. A drained instance also has a check of [TypeDrain].
type Entry struct {
	Node    *catalog.Node    `codec:"Node"`
	Service *catalog.Service `codec:"Service"`
	Checks  []*Check         `codec:"Checks"`
	// Reweighted is set if Service is a copy of the stored instance, with the weights that a
	// [TrafficPolicy] or a [Drain] gives it.
	Reweighted bool `codec:"Reweighted,omitempty"`
	// FailOpen means that failing checks do not exclude the instance, because too few
	// instances of the service are healthy.
	FailOpen bool `codec:"FailOpen,omitempty"`
	// MaxOverloadPercent is the effective [TrafficPolicy.MaxOverloadPercent] if the service's
	// policy prefers the caller's zone, and zero otherwise.
	MaxOverloadPercent int `codec:"MaxOverloadPercent,omitempty"`
	// Group is the position, starting at 1, of the policy's percentage rule that matches the
	// instance. GroupShare is that rule's percentage, in hundredths of a percent. Both are zero if
	// no percentage rule matches.
	Group      int `codec:"Group,omitempty"`
	GroupShare int `codec:"GroupShare,omitempty"`
	// Labels is set if Service is a copy of the stored instance, with the instance's weight added
	// as a tag or as metadata; see [Publish].
	Labels *WeightLabels `codec:"Labels,omitempty"`
}

// Published returns the addresses under which discovery publishes the instance.
func (e *Entry) Published() catalog.Published { return e.Service.Published(e.Node) }

// Worst returns the worst status of the entry's checks. It ignores unknown statuses, so the
// result [Passing] does not mean that all checks pass. That must not change, because the result
// decides the effect of a [SetDrain] command in the Raft log.
func (e *Entry) Worst() Status {
	worst := Passing
	for _, c := range e.Checks {
		switch c.Status {
		case Critical:
			return Critical
		case Warning:
			worst = Warning
		}
	}
	return worst
}

// countedStatus returns the status under which a [Summary] counts the entry. It is like
// [Entry.Worst], but treats an unknown status as a warning.
func (e *Entry) countedStatus() Status {
	worst := e.Worst()
	if worst == Passing && slices.ContainsFunc(e.Checks, func(c *Check) bool { return !c.Status.Known() }) {
		return Warning
	}
	return worst
}
