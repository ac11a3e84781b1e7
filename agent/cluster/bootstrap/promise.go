package bootstrap

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/loop"
)

// ballot orders proposals, like a ballot number in Paxos.
type ballot struct {
	Round uint64
	By    string // ID of the proposing server
}

func (b ballot) compare(o ballot) int {
	return cmp.Or(cmp.Compare(b.Round, o.Round), cmp.Compare(b.By, o.By))
}

// promise is a server's persistent state in the bootstrap protocol. The server has promised to
// accept no ballot below Floor, and to join no initial configuration other than Servers.
type promise struct {
	Floor ballot
	// proposal is the proposed configuration that this server has accepted. Its Servers are empty
	// if the server has accepted none.
	proposal
	// Past lists the proposals that the server accepted earlier, and then abandoned for another
	// one.
	Past []proposal `json:",omitempty"`
}

// accepting returns the promise that the server has after it accepts the proposal in the parameter
// "by". The previously accepted proposal moves to Past, unless it has the same servers and nonces.
func (p *promise) accepting(by proposal) promise {
	next := promise{Floor: by.Ballot, proposal: by}
	for _, old := range append(slices.Clone(p.Past), p.proposal) {
		switch {
		case len(old.Servers) == 0:
		case old.sameServers(by):
			if old.First.compare(next.First) < 0 {
				next.First = old.First
			}
		default:
			next.Past = append(next.Past, old)
		}
	}
	return next
}

// isCurrent reports whether the server has accepted a proposal, and has not promised since then to
// reject that proposal's ballot in favor of a higher one. The server is then still willing to
// install that configuration.
func (p *promise) isCurrent() bool { return len(p.Servers) > 0 && p.Floor == p.Ballot }

// proposal is a proposed initial Raft configuration.
type proposal struct {
	// First and Ballot are the lowest and the highest ballot under which the server accepted this
	// configuration.
	First, Ballot ballot
	Servers       []string `json:",omitempty"`
	// Nonces holds a random identifier of the data directory that each of Servers had when the
	// configuration was proposed, in the same order.
	Nonces []string `json:",omitempty"`
}

// is reports whether p and o have the same ballots, servers and nonces.
func (p proposal) is(o proposal) bool {
	return p.First == o.First && p.Ballot == o.Ballot && p.sameServers(o)
}

// sameServers reports whether p and o have the same servers with the same data directories.
func (p proposal) sameServers(o proposal) bool {
	return slices.Equal(p.Servers, o.Servers) && slices.Equal(p.Nonces, o.Nonces)
}

// answer handles a bootstrap request from another server, or from this server itself. If the
// request changes the promise, answer stores the promise on disk before it returns.
func (s *server) answer(c request) (response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, err := s.state()
	if err != nil {
		return a, err
	}
	next := a.Promise
	switch c.Op {
	case opPrepare:
		if c.Ballot.compare(next.Floor) > 0 && len(a.Voters) == 0 {
			next.Floor = c.Ballot
		}
	case opAccept:
		a.Refused = s.refusalReason(&a, &c)
		if a.Refused == "" {
			next = a.Promise.accepting(proposal{First: c.Ballot, Ballot: c.Ballot, Servers: c.Servers, Nonces: c.Nonces})
		}
	case opMade:
		s.wake()
	}
	if next.Floor == a.Promise.Floor && next.Ballot == a.Promise.Ballot {
		return a, nil
	}
	kept, err := json.Marshal(next)
	if err != nil {
		return a, err
	}
	if err := s.node.KeepPromise(kept); err != nil {
		return a, err
	}
	a.Promise = next
	return a, nil
}

// refusalReason returns why this server rejects the proposed configuration in the request c, or ""
// if the server accepts it. a is this server's current bootstrap state. The caller must hold s.mu.
func (s *server) refusalReason(a *response, c *request) string {
	self := slices.Index(c.Servers, s.id)
	switch {
	case len(a.Voters) > 0:
		return "it already has a Raft configuration: " + strings.Join(a.Voters, ", ")
	case a.LastIndex > 0:
		return "it has log entries but no Raft configuration"
	case s.expected(s.visibleServers()) < 2:
		return "it does not expect other servers (bootstrap_expect)"
	case c.Ballot.compare(a.Promise.Floor) < 0:
		return fmt.Sprintf("it has received a newer ballot from %s", a.Promise.Floor.By)
	case !slices.Equal(a.Sees, c.Servers):
		return fmt.Sprintf("it sees the servers %q, not %q", a.Sees, c.Servers)
	case self < 0 || c.Nonces[self] != a.Nonce:
		return "its data directory has been replaced"
	case len(a.Promise.Past) >= maxPastPromises && !slices.Equal(a.Promise.Servers, c.Servers):
		return fmt.Sprintf("it has abandoned %d bootstrap proposals, which is the limit: stop it, empty its data directory, and start it again", len(a.Promise.Past))
	}
	for _, held := range append(a.Promise.Past, a.Promise.proposal) {
		if len(held.Servers) > 0 && !slices.Equal(held.Servers, c.Servers) && !slices.ContainsFunc(c.Dead, held.is) {
			return fmt.Sprintf("it has accepted a different initial configuration: %q", held.Servers)
		}
		if held.Ballot == c.Ballot && !slices.Equal(held.Nonces, c.Nonces) {
			return fmt.Sprintf("it has already received this ballot from %s, which has since lost its state", c.Ballot.By)
		}
	}
	return ""
}

// state returns this server's current bootstrap state, in the form of a response. The caller must
// hold s.mu.
func (s *server) state() (a response, err error) {
	a = response{Sees: s.visibleServers().expecting, Voters: s.node.Voters(), LastIndex: s.node.LastIndex(), Nonce: s.node.Nonce()}
	if kept := s.node.Promise(); len(kept) > 0 {
		if err := json.Unmarshal(kept, &a.Promise); err != nil {
			return a, fmt.Errorf("cannot read the bootstrap promise in the Raft directory: %w", err)
		}
	}
	return a, nil
}

// errPromised means that a server must not bootstrap alone, because it has promised a configuration
// with other servers.
var errPromised = errors.New("this server has agreed to bootstrap a cluster with other servers")

// bootstrapAlone makes this server the only server of a new cluster, unless it already has Raft
// data. It fails if the server has promised a configuration with other servers. Those servers may
// bootstrap because of that promise, and two clusters would then share this server.
func (s *server) bootstrapAlone() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, err := s.state()
	if err != nil {
		return err
	}
	others := without(now.Promise.Servers, s.id)
	if len(others) > 0 && len(now.Voters) == 0 && now.LastIndex == 0 {
		return fmt.Errorf("%w: %s. That cluster may already exist: to join it, start this server with its previous bootstrap_expect and join addresses. "+
			"If none of these servers ever had any data and this server should bootstrap alone, empty all their data directories first",
			errPromised, strings.Join(others, ", "))
	}
	_, err = s.node.BootstrapServers([]string{s.id})
	return err
}

// wake makes [Bootstrapper.Run] try again immediately.
func (s *server) wake() { loop.Wake(s.woken) }
