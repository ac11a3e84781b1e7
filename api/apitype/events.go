package apitype

// Events broadcasts user events to all agents, and lists the events that this agent has received.
type Events interface {
	// Fire broadcasts an event to all agents, and returns the event with its new ID.
	Fire(e Event) (*Event, error)
	// Events returns the received events whose filters match this agent, oldest first. The list
	// must not be modified. The channel next is closed when another event arrives.
	Events() (list []*Event, next <-chan struct{})
}

// Event is a user event: a message that a client broadcasts to all agents.
type Event struct {
	ID      string // a UUID
	Name    string
	Payload []byte
	// NodeFilter, ServiceFilter and TagFilter are regular expressions that select the agents for
	// which the event is meant. They match an agent's node name, the name of a service that is
	// registered with the agent, and the tags of that service. An empty filter matches all agents.
	NodeFilter    string
	ServiceFilter string
	TagFilter     string
	Version       int
	// LTime is the event's Lamport time in the gossip pool. It is zero in an event that was only
	// sent, and not received through gossip.
	LTime uint64
}
