package bootstrap

import (
	"encoding/json"
	"fmt"
)

// request is what servers ask each other.
type request struct {
	Op      string
	Ballot  ballot     `json:",omitzero"`
	Servers []string   `json:",omitempty"`
	Nonces  []string   `json:",omitempty"` // of the servers, in their order
	Dead    []proposal `json:",omitempty"` // proposals that will not come about
}

// What servers ask each other. The words cross the wire.
const (
	opLook    = "look"    // how they are
	opPrepare = "prepare" // to accept nothing below a ballot
	opAccept  = "accept"  // to promise a configuration
	opMade    = "made"    // to look at once: it was made
)

// response is how a server is, and why it refused.
type response struct {
	Sees      []string // the servers that expect what it does
	Voters    []string // of its configuration
	LastIndex uint64
	Nonce     string // of its data directory, if it was never part of a cluster
	Promise   promise
	Refused   string
}

// parseRequest reads what another server asks.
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
