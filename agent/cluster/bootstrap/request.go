package bootstrap

import (
	"encoding/json"
	"fmt"
)

// request is a message of the bootstrap protocol, from one server to another.
type request struct {
	Op      string
	Ballot  ballot     `json:",omitzero"`
	Servers []string   `json:",omitempty"`
	Nonces  []string   `json:",omitempty"` // the nonce of each of Servers, in the same order
	Dead    []proposal `json:",omitempty"` // earlier proposals that can no longer form a cluster
}

// The operations of a request. The strings are part of the wire format.
const (
	opLook    = "look"    // report the server's state
	opPrepare = "prepare" // reject all ballots below this one from now on
	opAccept  = "accept"  // accept a proposed configuration
	opMade    = "made"    // the configuration was installed; try again at once
)

// response reports a server's bootstrap state. Refused is the reason if the server rejected a
// proposal.
type response struct {
	Sees      []string // the servers with which it would bootstrap
	Voters    []string // the voters of its Raft configuration, if it has one
	LastIndex uint64
	Nonce     string // identifies its data directory; empty once it was in a cluster
	Promise   promise
	Refused   string
}

// parseRequest decodes and validates another server's request.
func parseRequest(body []byte) (c request, err error) {
	if len(body) > maxRequest {
		return c, fmt.Errorf("the bootstrap request has %d bytes, the limit is %d", len(body), maxRequest)
	}
	if err := json.Unmarshal(body, &c); err != nil {
		return c, fmt.Errorf("cannot decode the bootstrap request: %w", err)
	}
	sets := [][]string{c.Servers}
	for _, d := range c.Dead {
		sets = append(sets, d.Servers)
	}
	for _, set := range sets {
		if len(set) > maxServers {
			return c, fmt.Errorf("the initial configuration has %d servers, the limit is %d", len(set), maxServers)
		}
		for i, id := range set {
			if id == "" || (i > 0 && set[i-1] >= id) {
				return c, fmt.Errorf("the servers of the initial configuration are not sorted: %q", set)
			}
		}
	}
	switch c.Op {
	case opLook, opMade:
		return c, nil
	case opPrepare:
	case opAccept:
		if len(c.Servers) == 0 || c.Servers[0] != c.Ballot.By {
			return c, fmt.Errorf("server %q proposes the servers %q: only the server with the lowest ID may propose", c.Ballot.By, c.Servers)
		}
		if len(c.Nonces) != len(c.Servers) {
			return c, fmt.Errorf("the initial configuration lists %d data directories for %d servers", len(c.Nonces), len(c.Servers))
		}
	default:
		return c, fmt.Errorf("the bootstrap operation %q needs a newer Muster version", c.Op)
	}
	if c.Ballot.Round == 0 || c.Ballot.By == "" {
		return c, fmt.Errorf("the bootstrap request has no ballot")
	}
	return c, nil
}
