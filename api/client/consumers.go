package client

import (
	"context"
	"net/url"
	"time"
)

// ConsumerOptions are the options of [Client.Consumers]. The zero value lists the consumers without
// waiting.
type ConsumerOptions struct {
	// Node and ID select instances, such as those being drained. A wait is confirmed only after
	// discovery has stopped returning the selected instances.
	Node, ID string
	// Wait is how long to wait at most for all clients to have the current instances. Zero returns
	// the list of clients immediately.
	Wait time.Duration
	// Idle is how long a client may go without a lookup before the wait ignores that client. Zero
	// means the default of 35 seconds.
	Idle time.Duration
	// Grace is an additional delay after the wait is confirmed, which gives clients time to apply
	// the new list of instances. Zero means the default of 3 seconds, and a negative value means no
	// delay.
	Grace time.Duration
}

// Consumers lists the clients that look up a service, as "muster consumers" does. If o.Wait is set,
// it waits until those clients have received the service's current instances. A wait that ends
// without that confirmation is not an error; see [Consumers.Confirmed]. The timeout of the
// configured HTTP client is extended by o.Wait and o.Grace.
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
	// Index is the index that a client must have received to count as current.
	Index uint64
	// Confirmed is true if a wait has succeeded: no selected instance is available, no consumer is
	// behind, and Unknown is empty. It is always false if the request did not wait.
	Confirmed bool
	// Exceptions lists the kinds of known clients that may still use a selected instance although
	// the wait is confirmed:
	//
	//   - "ignores-health", "disconnected" and "denied": consumers in those states
	//   - "absent": the clients in Absent
	//   - "zookeeper", "etcd" and "kubernetes": clients that read a bridged instance directly from
	//     the registry that it was copied from
	Exceptions []string `json:",omitempty"`
	// Selected is the number of registered instances that the options Node and ID select. Available
	// lists the selected instances that discovery still returns.
	Selected  int
	Available []AvailableInstance
	// Consumers lists the service's clients. Clients that lack the current instances come first.
	Consumers []Consumer
	Unknown   []UnknownConsumers
	// Absent describes the clients that a wait cannot observe, and for which it has stopped
	// waiting.
	Absent []UnknownConsumers `json:",omitempty"`
	// Omitted and OmittedUnknown count the elements that were dropped from Consumers and Unknown to
	// limit the size of the response. Confirmed takes the dropped elements into account.
	Omitted, OmittedUnknown int `json:",omitempty"`
	// Agents is the number of agents that reported their clients. Reach is the length of the recent
	// period for which the records of all those agents are complete.
	Agents int
	Reach  time.Duration
	// Redacted is set if the result omits all consumers and agents, because the token lacks service:write.
	Redacted bool `json:",omitempty"`
}

// AvailableInstance names an instance. Both fields are empty if the token may not read the node.
type AvailableInstance struct{ Node, ID string }

// Consumer is a client that looks up a service through one agent. Node, Address and Program are
// empty if the caller's token may not read the agent's node.
type Consumer struct {
	Node, Address string
	// Channel is "DNS A", "DNS SRV", "HTTP", "HTTP stream" or "xDS".
	Channel string
	// Program is the User-Agent or xDS node ID, which the client chooses freely.
	Program string
	// AccessorID identifies the client's token. It is set only if the caller may read ACLs.
	AccessorID string
	// Watching is true while the client has a blocking query or a stream open. Otherwise Age is the
	// time since the client's last response.
	Watching bool
	Age      time.Duration
	// State is one of these values:
	//
	//   - "current": the client has the current list of instances.
	//   - "behind": the client lacks the current list.
	//   - "idle": the client lacks the current list, but has been silent for so long that a wait
	//     ignores it.
	//   - "ignores-health": the client is current, but its list includes a drained or failing
	//     instance, which the client is expected to use.
	//   - "disconnected": like "idle", for an xDS client that may be reconnecting.
	//   - "denied": like "idle", for a client whose token is invalid.
	State string
	// PassingFalse is true if the client sends passing=false. Spring Cloud does that unless its
	// query-passing setting is enabled.
	PassingFalse bool `json:",omitempty"`
}

// UnknownConsumers describes clients that may exist, or may lack the current list.
type UnknownConsumers struct {
	// Node names the agent of these clients. It is empty if they have no agent in this datacenter,
	// or if the caller's token may not read the node.
	Node   string
	Reason string
}
