package client

import (
	"context"
	"net/url"
	"time"
)

// ConsumerOptions are the options of [Client.Consumers]. The zero value requests a list.
type ConsumerOptions struct {
	// Node and ID select instances that must be unavailable before a wait is confirmed.
	Node, ID string
	// Wait is the longest wait for a confirmation. Zero returns the list at once.
	Wait time.Duration
	// Idle is the silence after which a client is no longer waited for. Zero means the default of 35 seconds.
	Idle time.Duration
	// Grace is added after a confirmation, for clients to apply the list. Zero means the default of 3 seconds,
	// and a negative value means none.
	Grace time.Duration
}

// Consumers lists the clients of a service, or waits until they have its current instances, as "muster consumers" does.
// A wait that is not confirmed is no error. Wait and Grace extend the timeout of the configured HTTP client.
func (c *Client) Consumers(ctx context.Context, service string, o ConsumerOptions) (*Consumers, error) {
	r := get("/v1/consumers/" + url.PathEscape(service))
	r.query = url.Values{}
	for name, value := range map[string]string{"node": o.Node, "id": o.ID} {
		if value != "" {
			r.query.Set(name, value)
		}
	}
	for name, value := range map[string]time.Duration{"wait": o.Wait, "idle": o.Idle, "grace": o.Grace} {
		if value != 0 {
			r.query.Set(name, value.String())
		}
	}
	if o.Grace < 0 {
		r.query.Set("grace", "0s")
	}
	extended := *c
	if extended.http.Timeout > 0 && o.Wait > 0 {
		extended.http.Timeout += o.Wait + max(o.Grace, 0) + consumersMargin
	}
	return fetch[Consumers](ctx, &extended, r)
}

// Consumers is the result of [Client.Consumers].
type Consumers struct {
	Service string
	// Index is the index that a client needs to be current.
	Index uint64
	// Confirmed is set if a wait has found no selected instance available, no consumer behind, and nothing unknown.
	// It is never set for a list.
	Confirmed bool
	// Exceptions lists the kinds of known clients that may use a selected instance although the wait is confirmed:
	// consumers in the states "ignores-health", "disconnected" and "denied", those in Absent ("absent"), and those that
	// read the source of a bridged instance ("zookeeper", "etcd" or "kubernetes").
	Exceptions []string `json:",omitempty"`
	// Selected counts the registered instances that Node and ID select. Available lists those that discovery still returns.
	Selected  int
	Available []AvailableInstance
	// Consumers begins with those that are behind.
	Consumers []Consumer
	Unknown   []UnknownConsumers
	// Absent describes the clients that a wait cannot observe, and no longer waits for.
	Absent []UnknownConsumers `json:",omitempty"`
	// Omitted counts the consumers, and OmittedUnknown the entries of Unknown, that exceed the size limit. They count for Confirmed.
	Omitted, OmittedUnknown int `json:",omitempty"`
	// Agents is the number of agents that have reported, and Reach how far back all their records are complete.
	Agents int
	Reach  time.Duration
	// Redacted is set if the result omits all consumers and agents, because the token lacks service:write.
	Redacted bool `json:",omitempty"`
}

// AvailableInstance names an instance. Both fields are empty if the token may not read the node.
type AvailableInstance struct{ Node, ID string }

// Consumer is a client of one agent. Node, Address and Program are empty if the token may not read the node.
type Consumer struct {
	Node, Address string
	// Channel is "DNS A", "DNS SRV", "HTTP", "HTTP stream" or "xDS".
	Channel string
	// Program is the User-Agent or xDS node ID, which the client chooses freely.
	Program string
	// AccessorID identifies the client's token, if the caller may read ACLs.
	AccessorID string
	// Watching is set during a blocking query or a stream. Otherwise Age is the time since the last response.
	Watching bool
	Age      time.Duration
	// State is "current", "behind" or "idle". An idle client lacks the current list too, but is not waited for.
	// "ignores-health" replaces "current" for a client that still gets a drained or failing instance, and is expected to use it.
	// "disconnected" replaces "idle" for an xDS client that may be reconnecting, and "denied" for one with an invalid token.
	State string
	// PassingFalse is set if the client sends passing=false, as Spring Cloud does unless query-passing is set.
	PassingFalse bool `json:",omitempty"`
}

// UnknownConsumers describes clients that may exist, or may lack the current list.
type UnknownConsumers struct {
	// Node is their agent. It is empty if there is none in this datacenter, or if the token may not read the node.
	Node   string
	Reason string
}
