package apitype

import (
	"context"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Drain describes an operator's order to stop sending traffic to a node. If Service and ServiceID
// are set, the drain applies only to that instance.
type Drain struct {
	Node               string
	Service, ServiceID string `json:",omitempty"`
	Reason             string
	Time               time.Time
	Origin             ChangeOrigin
}

// DescribeDrain converts a stored drain to the form that responses contain.
func DescribeDrain(d *health.Drain) Drain {
	return Drain{d.Target.Node, d.Target.Service, d.Target.ServiceID, d.Reason, time.UnixMilli(d.At).UTC(), ChangeOrigin(d.By)}
}

// AllPass reports whether a request with ?passing returns e. Normally that is the case if all of
// the instance's checks pass. A drained instance is never returned. If a traffic policy fails open
// because too few instances are healthy, instances with failing checks are returned too.
func AllPass(e *health.Entry) bool {
	_, ok := e.Weight(true)
	return ok
}

// Why explains why discovery does or does not return an instance, and which changes led to that.
type Why interface {
	// WhyService explains each instance of a service. It supports blocking queries, like a read of
	// the service's health.
	WhyService(ctx context.Context, o mvcc.ReadOptions, service string) (*ServiceReasons, mvcc.Meta, error)
	// WhyInstance explains the instance with the given ID on this agent's node. It describes both
	// the agent's own registration and the catalog's entry. If the catalog cannot be read, it
	// describes only the registration. An error with code [mvcc.Unknown] means that neither the
	// agent nor the catalog has the instance.
	WhyInstance(ctx context.Context, o mvcc.ReadOptions, id string) (*AgentReasons, mvcc.Meta, error)
	// WhyDNS explains how this agent's DNS server answers a query for a name and a record type. An
	// empty kind means type A. An error with code [mvcc.Invalid] means that the query is invalid,
	// or that the agent serves no DNS.
	WhyDNS(ctx context.Context, o mvcc.ReadOptions, name, kind string) (*DNSReasons, mvcc.Meta, error)
	// DiscoveryCache returns the status of the agent's cache of discovery results. The status is
	// not filtered by ACLs, and the caller may modify it.
	DiscoveryCache() DiscoveryCache
}

// The types below are encoded directly as JSON responses. Their empty lists are never nil, so that
// clients get [] instead of null.

// ServiceReasons explains the instances of a service.
type ServiceReasons struct {
	// Service is the service name, spelled as in the instances' registrations.
	Service    string
	Datacenter string
	// Agent is the node name of the agent that responded. That agent's configuration determines
	// Answering and [DNSVerdict.Configured]. OnlyPassing is the relevant setting,
	// dns_config.only_passing.
	Agent       string
	OnlyPassing bool
	// Answering is the number of instances that DNS returns with the agent's configuration. Passing
	// is the number that an HTTP request with ?passing returns.
	Answering int
	Passing   int
	// Instances are ordered by node and ID.
	Instances []*InstanceReasons
	// Removed lists the instances that were removed, most recent first. RemovedCut is true if the
	// list was truncated.
	Removed    []*RemovedReasons
	RemovedCut bool
	History    HistoryReach
	// Zone describes how zone preference affects the traffic of the agent's clients. It is empty
	// unless the service's traffic policy enables zone preference.
	Zone string `json:",omitempty"`
	// LocalOnly lists the agent's own instances that are missing from the catalog.
	LocalOnly []*LocalOnlyInstance `json:",omitempty"`
	// Bridges says why bridges, which copy instances from other registries, omit instances. It is
	// set only if the caller has operator:read.
	Bridges []string `json:",omitempty"`
	// Stale says why the explanation may be out of date.
	Stale string `json:",omitempty"`
	// Held lists the instances that the agent keeps returning although the servers have lost them.
	// Answering and Passing do not count these instances.
	Held []HeldInstance `json:",omitempty"`
}

// LocalOnlyInstance is an instance that is not in the catalog, although it is registered with the agent or has recently tried to register.
type LocalOnlyInstance struct {
	Node      string
	ServiceID string
	Service   string
	// Refused is true if the agent rejected the request to register the instance, so that the agent
	// does not have the instance either.
	Refused bool `json:",omitempty"`
	SyncProblem
}

// SyncProblem explains why the catalog lacks the agent's registration of an instance.
type SyncProblem struct {
	Cause string
	// Fix is the action that resolves the problem.
	Fix string
}

// AgentReasons explains one instance on an agent's node.
type AgentReasons struct {
	// Agent and OnlyPassing have the same meaning as in [ServiceReasons].
	Agent       string
	OnlyPassing bool
	ServiceID   string
	Service     string
	// Local is the agent's own state of the instance. It is null if the instance is not registered
	// with the agent.
	Local *LocalReasons
	// Catalog explains the instance's entry in the catalog. Its own Local field is not set. Catalog
	// is null if the catalog lacks the instance or cannot be read, and CatalogUnknown then gives
	// the reason.
	Catalog        *InstanceReasons
	CatalogUnknown string `json:",omitempty"`
	// History is null if the catalog could not be read.
	History *HistoryReach
}

// DNSReasons explains how an agent's DNS server answers a query. The contents are filtered by the
// caller's ACLs.
type DNSReasons struct {
	// Agent is the node name of the agent that responded.
	Agent string
	// Name and Type are the name and the record type of the DNS question.
	Name string
	Type string
	// Code is the response code, such as "NXDOMAIN". It is empty if the agent forwards the query to
	// its recursors.
	Code string
	// Text says why the query has no usable answer. It is empty if there is an answer.
	Text string `json:",omitempty"`
	// Answers lists the records that a client gets over TCP. TTLFrom names the setting that
	// determines their TTL.
	Answers []DNSRecord
	TTLFrom string `json:",omitempty"`
	// Replies describes how many answers each kind of client gets.
	Replies []DNSReply
	// Service is the service that the name refers to, if any. Instances lists all instances of that
	// service, including those that the answer omits.
	Service   string `json:",omitempty"`
	Instances []*DNSInstance
	// LocalOnly lists the agent's own instances of the service that are missing from the catalog.
	LocalOnly []*LocalOnlyInstance `json:",omitempty"`
	// Suggestion is the name that the caller probably meant, if Name lacks the domain.
	Suggestion string `json:",omitempty"`
	// Stale says why the answer may be out of date.
	Stale string `json:",omitempty"`
	// Hidden names a permission that the caller lacks. If it is set, DNS clients may get a
	// different response code and more records than this explanation shows.
	Hidden string `json:",omitempty"`
	// Held lists the instances or nodes that the servers have lost, and that are in the answer only
	// because the agent keeps returning them.
	Held []HeldInstance `json:",omitempty"`
}

// DNSRecord is one resource record of a DNS reply.
type DNSRecord struct {
	Name string
	Type string
	TTL  uint32
	Data string
}

// DNSReply describes the reply that one kind of DNS client gets.
type DNSReply struct {
	// Client describes the kind of client.
	Client string
	// Answers is the number of answer records. Truncated reports whether the reply tells the client
	// to retry over TCP.
	Answers   int
	Truncated bool
	// Limit names the limit that removed answers from the reply. It is empty if the reply is
	// complete.
	Limit string `json:",omitempty"`
}

// DNSInstance says whether the answer to a DNS query includes an instance.
type DNSInstance struct {
	Node      string
	ServiceID string
	Address   string
	Port      int
	Verdict
	// Reason says why the answer omits the instance. It is empty if the instance is included.
	Reason string `json:",omitempty"`
	// Denied is set if the agent's DNS token cannot read the instance.
	Denied bool `json:",omitempty"`
	// OtherFamily is true if the instance is available, but has only an IPv6 address for an A
	// query, or only an IPv4 address for an AAAA query.
	OtherFamily bool `json:",omitempty"`
}

// HistoryReach says how far back the responding server's history of changes reaches.
type HistoryReach struct {
	// Begins is the Raft index after which every change is known. Time is the time of the state at
	// that index, or null if the state was empty.
	Begins uint64
	Time   *time.Time
	// Text describes the reach of the history in a sentence.
	Text string
}

// InstanceReasons explains one instance.
type InstanceReasons struct {
	Node        string
	NodeID      string
	NodeAddress string
	ServiceID   string
	Service     string
	// Address is the instance's own address, or its node's address if the instance has none.
	Address string
	Port    int
	Tags    []string
	Weights catalog.Weights
	// Traffic describes the effect of the service's traffic policy and of Drains on the instance.
	// It is nil if they have no effect.
	Traffic *TrafficReasons `json:",omitempty"`
	Drains  []Drain         `json:",omitempty"`
	// Share is the instance's fraction of the traffic from the agent's clients, from 0 to 1.
	// Standby says why an available instance gets no traffic.
	Share   float64 `json:",omitempty"`
	Standby string  `json:",omitempty"`
	// XDS says why the agent's xDS server omits the instance even while it is available.
	XDS string `json:",omitempty"`
	// Shared is true if the instance is on a shared node, which several servers run together.
	// Warnings lists problems that the instance's checks do not show.
	Shared   bool     `json:",omitempty"`
	Warnings []string `json:",omitempty"`
	// Starting is true if the instance is critical only because its first check result has not
	// arrived yet.
	Starting bool `json:",omitempty"`
	// DNS says whether DNS returns the instance.
	DNS DNSVerdict
	// Passing says whether an HTTP request with ?passing returns the instance.
	Passing Verdict
	// Checks lists all checks that determine the instance's health, with the node's checks first.
	Checks []*CheckReasons
	// Registered describes the write that created the instance. Written describes the last write
	// that changed it.
	Registered StepReasons
	Written    StepReasons
	// Removal lists the pending automatic removals of the instance, the earliest first.
	Removal []Removal
	// Changes lists the most recent changes, newest first. ChangesCut is true if the history has
	// further changes.
	Changes    []*ChangeReasons
	ChangesCut bool
	// Local is the responding agent's own state of the instance. It is nil unless the instance is
	// registered with that agent.
	Local *LocalReasons `json:",omitempty"`
}

// TrafficReasons describes the effect of a traffic policy on an instance.
type TrafficReasons struct {
	Drained, FailOpen bool
	Text              string
}

// RemovedReasons explains an instance that has been removed from the catalog.
type RemovedReasons struct {
	Node       string
	ServiceID  string
	Address    string
	Port       int
	Registered StepReasons
	Changes    []*ChangeReasons
	ChangesCut bool
}

// DNSVerdict says whether DNS returns an instance, both with the default settings and with the
// responding agent's configuration.
type DNSVerdict struct {
	Default    Verdict
	Configured Verdict
	// Remark describes anything else that affects the instance in DNS. It is usually empty.
	Remark string `json:",omitempty"`
	// Omitted is true if Configured admits the instance, but the agent's DNS server still does not
	// return it. The cause is the agent's DNS token, the service's name or the instance's address,
	// and Remark or a warning describes it. If the token is the cause, Fix may give the remedy.
	Omitted bool   `json:",omitempty"`
	Fix     string `json:",omitempty"`
}

// Verdict says whether discovery results include an instance.
type Verdict struct {
	Answered bool
	// Weight is the instance's weight relative to the other included instances. An instance with
	// weight zero comes after all others.
	Weight int
	// Checks lists the IDs of the checks that exclude the instance, if it is excluded.
	Checks []string
}

// CheckReasons explains a check.
type CheckReasons struct {
	CheckID string
	Name    string
	// Scope is "node" for a check of the node, and "service" for a check of the instance.
	Scope  string
	Status string
	Output string
	Notes  string `json:",omitempty"`
	Type   string `json:",omitempty"`
	// Interval and Timeout have the values with which the check was registered.
	Interval string `json:",omitempty"`
	Timeout  string `json:",omitempty"`
	// DefinitionOnly is true if the check was registered directly in the catalog with a Definition.
	// No agent runs such a check.
	DefinitionOnly bool `json:",omitempty"`
	// Turned describes the write that gave the check its current status. Written describes the last
	// write that changed the check.
	Turned  StepReasons
	Written StepReasons
	// ReportedBy is the node name of the agent that last wrote the check. It is empty if that write
	// is older than the server's history.
	ReportedBy string
	// RunBy is set for a check on a shared node. It names the server that runs the check.
	RunBy string `json:",omitempty"`
	// Action says how to repair a check that does not pass. It begins in lower case, and has no final period.
	Action string `json:",omitempty"`
}

// StepReasons says when a write happened, and who made it. If the write is older than the server's
// history, Time and Origin are missing, and Unknown says so.
type StepReasons struct {
	Index   uint64        `json:",omitempty"`
	Time    *time.Time    `json:",omitempty"`
	Origin  *ChangeOrigin `json:",omitempty"`
	Unknown string        `json:",omitempty"`
}

// ChangeOrigin identifies the client and the agent from which a change came.
type ChangeOrigin struct {
	// Node is the node name of the agent that received the request.
	Node string
	// Address is the client's network address. It is empty if the agent made the change itself.
	Address string
	// Endpoint is the API endpoint that the client called. For a change that the agent made itself,
	// it is the name of the agent's task, such as "anti-entropy".
	Endpoint string
	// Accessor is the accessor ID of the caller's token. It is shown only with acl:read.
	Accessor string `json:",omitempty"`
}

// ChangeReasons describes one change to an instance, to its node, or to one of their checks.
type ChangeReasons struct {
	Index  uint64
	Time   time.Time
	Origin ChangeOrigin
	// Kind is a short description of the change, such as "check turned".
	Kind string
	// CheckID, CheckName, Scope and Output are set if a check changed.
	CheckID   string `json:",omitempty"`
	CheckName string `json:",omitempty"`
	Scope     string `json:",omitempty"`
	Output    string `json:",omitempty"`
	Fields    []FieldReasons
}

// FieldReasons holds the old and the new value of a changed field, as text. An empty string means
// that the field had no value.
type FieldReasons struct {
	Field  string
	Before string
	After  string
}

// Removal says when an instance will be removed if nothing changes.
type Removal struct {
	// At is null if the time is not known.
	At *time.Time
	// Text says why and by whom the instance will be removed, or why the time is unknown.
	Text string
	// Frozen is true if the instance will not be removed, because the bridge that copies it from
	// another registry has stopped updating its instances.
	Frozen bool `json:",omitempty"`
}

// LocalReasons describes an agent's own state of an instance that is registered with it.
type LocalReasons struct {
	// FromFile is true if one of the agent's configuration files defines the instance.
	FromFile bool
	// Synced is true if the catalog's entry matches the agent's registration. Refused is true if
	// the servers have rejected the registration.
	Synced  bool
	Refused bool
	// Rejection explains why the servers rejected the registration. It is set only if Refused is
	// true.
	Rejection *SyncProblem `json:",omitempty"`
	// Obstacle explains any problem other than a rejection that prevents the agent from keeping the
	// instance's catalog entry up to date.
	Obstacle *SyncProblem `json:",omitempty"`
	// Flaps is the total number of status changes of the instance's checks within FlapWindow.
	Flaps      int
	FlapWindow string
	Checks     []*LocalCheckReasons
}

// LocalCheckReasons describes an agent's own state of a check. A time is null if it does not apply,
// such as LastRun before the first run.
type LocalCheckReasons struct {
	CheckID string
	Name    string
	Scope   string
	// Kind is the type of the check, such as "http". It is empty for a check that the agent does
	// not run.
	Kind   string
	Status string
	// Output is the check's current output. If only the output has changed, the agent delays
	// writing it to the catalog, and OutputDue is the time of that write.
	Output    string
	OutputDue *time.Time
	// Since is when the status last changed or the check was registered, as seen by the current
	// process of the agent. Flaps is the number of status changes within [LocalReasons.FlapWindow].
	Since time.Time
	Flaps int
	// InitialStatus is the status that the check has until its first run.
	InitialStatus string
	// Interval, Timeout and TTL are durations such as "10s", or empty if they are not set.
	Interval string `json:",omitempty"`
	Timeout  string `json:",omitempty"`
	TTL      string `json:",omitempty"`
	LastRun  *time.Time
	NextRun  *time.Time
	// These thresholds are the numbers of consecutive results that it takes to change the status.
	// The check's very first result always applies.
	SuccessBeforePassing   int `json:",omitempty"`
	FailuresBeforeWarning  int `json:",omitempty"`
	FailuresBeforeCritical int `json:",omitempty"`
	// AliasNode and AliasService name the node and the instance whose health an alias check
	// mirrors.
	AliasNode    string `json:",omitempty"`
	AliasService string `json:",omitempty"`
	// RemoveAfter is how long the check may be critical before the agent deregisters its instance.
	// RemoveAt is when that will happen.
	RemoveAfter string `json:",omitempty"`
	RemoveAt    *time.Time
	FromFile    bool
	Synced      bool
	// LeftBehind is set if the instance was registered again without this check.
	LeftBehind bool `json:",omitempty"`
}
