package consumer

import "time"

// Request asks for the consumers of a service.
type Request struct {
	Service string
	// Node and ID select instances that must be unavailable.
	Node, ID string
	// Wait is the longest wait for a confirmation. Zero requests a list.
	Wait time.Duration
	// Idle is the silence after which a client is no longer waited for. Grace is added after a confirmation.
	Idle, Grace time.Duration
}

// Result is the response to a [Request].
type Result struct {
	Service string
	// Index is the index that a client needs to be current.
	Index uint64
	// Confirmed is set if a wait has found no selected instance available, no consumer behind, and nothing unknown.
	Confirmed bool
	// Exceptions lists the kinds of known clients that may use a selected instance although the wait is confirmed.
	Exceptions []Exception `json:",omitempty"`
	// Selected counts the registered instances that the request selects. Available lists those that discovery still returns.
	Selected  int
	Available []Instance
	// Consumers begins with those that are behind.
	Consumers []Consumer
	Unknown   []Unknown
	// Absent describes the clients that a wait cannot observe, and no longer waits for.
	Absent []Unknown `json:",omitempty"`
	// Omitted counts the consumers, and OmittedUnknown the entries of Unknown, that exceed the size limit. They count for Confirmed.
	Omitted, OmittedUnknown int `json:",omitempty"`
	// Agents is the number of agents that have reported, and Reach how far back all their records are complete.
	Agents int
	Reach  time.Duration
	// Redacted is set if the result omits all consumers and agents, because the token lacks service:write.
	Redacted bool `json:",omitempty"`
}

// Instance names an instance. Both fields are empty if the caller may not read the node.
type Instance struct{ Node, ID string }

// Consumer is a client of one agent. Node, Address and Program are empty if the caller may not read the node.
type Consumer struct {
	Node, Address string
	Channel       Channel
	Program       string
	// AccessorID identifies the client's token, if the caller may read ACLs.
	AccessorID string
	// Watching is set during a blocking query or a stream. Otherwise Age is the time since the last response.
	Watching bool
	Age      time.Duration
	State    State
	// PassingFalse is set if the client sends passing=false, as Spring Cloud does unless query-passing is set.
	PassingFalse bool `json:",omitempty"`
}

// State says whether a wait depends on a consumer.
type State string

// The states. An idle consumer lacks the current list too, but has been silent for too long to be waited for.
const (
	Behind  State = "behind"
	Current State = "current"
	Idle    State = "idle"
	// IgnoresHealth replaces Current for a client that still gets a drained or failing instance, and is expected to use it.
	IgnoresHealth State = "ignores-health"
	// Disconnected replaces Idle for an xDS client that may keep its endpoints while it waits to reconnect.
	Disconnected State = "disconnected"
	// Denied replaces Idle for a client that keeps asking with a token that is no longer valid.
	Denied State = "denied"
)

// Exception is a kind of client that a wait knows of, but cannot follow.
type Exception string

// The exceptions. A consumer in the state of the same name causes each of the first three.
const (
	ExceptIgnoresHealth = Exception(IgnoresHealth)
	ExceptDisconnected  = Exception(Disconnected)
	ExceptDenied        = Exception(Denied)
	// ExceptAbsent stands for the clients in [Result.Absent].
	ExceptAbsent Exception = "absent"
	// The others stand for the clients that read the source of a bridged instance.
	ExceptZooKeeper  Exception = "zookeeper"
	ExceptEtcd       Exception = "etcd"
	ExceptKubernetes Exception = "kubernetes"
)

// Unknown describes clients that may exist, or may lack the current list.
type Unknown struct {
	// Node is their agent. It is empty if there is none in this datacenter, or if the caller may not read the node.
	Node   string
	Reason string
}
