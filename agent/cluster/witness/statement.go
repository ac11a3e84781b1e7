// Package witness keeps a client agent away from servers that lack its cluster's latest data.
// Servers cannot know what their data lacks, but the client agents that have used newer data do.
//
// A client agent's [Witness] remembers the statements of its servers, and compares that memory with
// each server that it does not know. A server's [Responder] makes those statements. A witness never
// changes data or stops a server. It only delays its own agent's move, for at most ten minutes.
// DESIGN.md gives the rules.
package witness

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
)

// Request asks a server for a [Statement]. It is sent as JSON.
type Request struct {
	// Agent is the client agent's node name.
	Agent string
	// Cluster and Position are the cluster ID and the latest committed log entry that the agent
	// has seen. They are zero if the agent remembers nothing.
	Cluster  string             `json:",omitempty"`
	Position consensus.Position `json:",omitzero"`
	// Refusal is set if the agent currently refuses the server. The agent repeats the request
	// after the time Repeat.
	Refusal ServerRefusal `json:",omitzero"`
	Repeat  time.Duration `json:",omitempty"`
	// Relayed is set if a follower has passed the request on to its leader.
	Relayed bool `json:",omitempty"`
}

// Statement is what a server that has a leader says about its cluster. It is sent as JSON. An
// agent never compares its times with its own clock, because the clocks of two hosts can differ.
type Statement struct {
	// Server is the server that the agent has called.
	Server  Server `json:",omitzero"`
	Cluster string `json:",omitempty"`
	// Lacks is set if the request's position belongs to this cluster, but not to its leader's log.
	Lacks bool `json:",omitempty"`
	// Position is a recently committed log entry.
	Position consensus.Position `json:",omitzero"`
	// Voters holds the gossip addresses of the Raft voters, and Live those of all live servers.
	Voters, Live []netip.AddrPort `json:",omitempty"`
	// These are the times since the cluster last had no leader, since a recovery created it, since
	// the server's data came to its current address, and since an operator last ran "muster join"
	// there. Zero means that the event has not happened, or that its time is unknown.
	Led, Recovered, Arrived, Joined time.Duration `json:",omitempty"`
	// Now is the server's wall-clock time. RecoveredAt is the time in the ID of a recovered cluster,
	// which is rounded up to a whole second.
	Now, RecoveredAt time.Time `json:",omitzero"`
	// Elapsed is the time from the arrival of the request to this statement.
	Elapsed time.Duration `json:",omitempty"`
}

// acknowledgment is a server's first reply to a keepalive call that asks for statements. The server
// sends it at once, even without a leader.
const acknowledgment = "{}"

// Server holds the node ID, the gossip address and the RPC address of a server.
type Server struct {
	ID     string
	Gossip netip.AddrPort
	RPC    string
}

// Reason says why an agent refuses a server. Agents send the values to servers, so the values must
// not change.
type Reason string

// These are the reasons for a refusal.
const (
	OutdatedCopy  Reason = "outdated-copy"
	SecondCluster Reason = "second-cluster"
	Rehearsal     Reason = "rehearsal"
)

// clause returns a clause that can follow "because".
func (r Reason) clause() string {
	switch r {
	case OutdatedCopy:
		return "the server has an outdated copy of the data, which lacks writes that the agent has seen"
	case SecondCluster:
		return "the server belongs to a second cluster, which ran beside the agent's own"
	case Rehearsal:
		return "the server's cluster was recovered while the agent's own had a leader, as in a rehearsal"
	}
	return "the server lacks the data of the agent's cluster" // the reason comes from a later release
}

// ServerRefusal describes a client agent's decision not to use a server.
type ServerRefusal struct {
	// Agent and Server are the gossip addresses of the client agent and of the refused server.
	Agent, Server netip.AddrPort
	Reason        Reason
	// Remaining is the time after which the agent uses the server anyway.
	Remaining time.Duration
}

// Explanation gives the reason and the remaining time, as a text that can follow "refuses the
// server". It has no final period.
func (r ServerRefusal) Explanation() string {
	return fmt.Sprintf("for another %v, because %s", r.Remaining.Round(time.Second), r.Reason.clause())
}

// Command returns the command that ends the refusal. An operator must run it on the refused server.
func (r ServerRefusal) Command() string {
	// Rebuild the address without a zone, which may contain any text.
	return fmt.Sprint("muster join ", netip.AddrPortFrom(r.Agent.Addr().WithZone(""), r.Agent.Port()))
}

// Advice says how to end the refusal, in sentences without a final period.
func (r ServerRefusal) Advice() string {
	return fmt.Sprintf("Start the agent's former servers. If they are gone for good, run %q on the server at %s", r.Command(), r.Server.Addr().WithZone(""))
}
