package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// errDisagree means that the servers have different values of bootstrap_expect.
var errDisagree = errors.New("cannot bootstrap: the servers have different bootstrap_expect values")

// errVoid means that a server has installed an initial configuration that can never elect a leader.
// The server was unreachable after it installed the configuration, and the other servers have
// accepted a different one meanwhile.
var errVoid = errors.New("a server has a configuration in which no leader can be elected, because its other servers have accepted a different one")

// errStuck means that an installed configuration has too few reachable servers to elect a leader.
// This server is listed in it, but cannot safely install it.
var errStuck = errors.New("a configuration exists in which no leader can be elected")

// errLeftOut means that this server cannot propose a new initial Raft configuration, because an
// interrupted earlier proposal might still form a second cluster. The earlier proposal lists
// servers that are running, but that the new proposal leaves out. Usually they are left out because
// they have no bootstrap_expect; see [visibleTo]. Suppose that such a server has promised a
// configuration, and that another server of that configuration has failed. If the failed server
// returned, the two could still form a cluster. The other servers therefore wait until it returns,
// or until the operator gives the setting to the server that lacks it.
var errLeftOut = errors.New("cannot bootstrap without the servers of an interrupted attempt")

// stuck checks whether a configuration that has never had a leader has too few available servers to
// elect one. If so, it returns the voters that did not respond (lacks) and the voters that did
// (here). Otherwise both results are nil.
func stuck(voters []string, answers map[string]response) (lacks, here []string) {
	able := 0
	for _, id := range voters {
		a, ok := answers[id]
		switch {
		case !ok:
			lacks = append(lacks, id)
			continue
		case a.LastIndex > 1:
			return nil, nil
		case len(a.Voters) > 0, len(a.Promise.Servers) == 0, slices.Equal(a.Promise.Servers, voters):
			able++
		}
		here = append(here, id)
	}
	if able >= quorum(len(voters)) {
		return nil, nil
	}
	return lacks, here
}

// isVoid reports whether a configuration can never reach a quorum, because too many of its servers
// have promised a different one. That is permanent: a server that has installed the configuration
// accepts no proposal, so the configuration cannot be proposed again.
func isVoid(voters []string, answers map[string]response) bool {
	lost := 0
	for _, id := range voters {
		a := answers[id]
		if len(a.Voters) == 0 && len(a.Promise.Servers) > 0 && !slices.Equal(a.Promise.Servers, voters) {
			lost++
		}
	}
	return len(voters) > 0 && len(voters)-lost < quorum(len(voters))
}

// voidError returns errVoid with advice for the server id, whose log ends at the index last. If
// that log has more than the initial configuration, it may be the only copy of a cluster's data.
// That happens if the cluster's other servers lost their disks and then tried to bootstrap.
func voidError(id string, last uint64) error {
	if last > 1 {
		return fmt.Errorf(`%w: server %s has a log up to index %d, which may be the only copy; keep its data directory, and see "muster operator raft recover -h"`, errVoid, id, last)
	}
	return fmt.Errorf("%w: stop server %s, empty its data directory, which holds no user data, and start it again", errVoid, id)
}

// try makes one attempt to install or propose the initial configuration. If that is not possible
// yet, the error says what this server is waiting for. try returns nil if it succeeded, or if it is
// another server's turn to act.
func (s *server) try(ctx context.Context) error {
	sees := s.visibleServers()
	expects := s.expected(sees)
	if expects < 2 && len(s.node.Promise()) == 0 {
		return nil // a cluster exists, and its leader will add this server
	}
	answers, err := s.askAll(ctx, slices.Concat(sees.expecting, sees.others), request{Op: opLook})
	mine, ok := answers[s.id]
	if !ok {
		return err
	}
	if first := s.configurationToAdopt(mine, answers); first != nil {
		return s.install(ctx, first, mine.Promise)
	}
	// Iterate in a fixed order, so that the same situation gives the same error, which is logged
	// only once.
	ids := slices.Sorted(maps.Keys(answers))
	for _, id := range ids {
		if isVoid(answers[id].Voters, answers) {
			return voidError(id, answers[id].LastIndex)
		}
	}
	for _, id := range ids {
		a := answers[id]
		if !slices.Contains(a.Voters, s.id) || err != nil {
			continue // a server that did not respond may be its leader
		}
		if lacks, here := stuck(a.Voters, answers); len(lacks) > 0 {
			return fmt.Errorf("%w unless more of its servers join: %s. If they are permanently lost, stop the remaining servers (%s), empty their data directories, which hold no user data yet, and start them again",
				errStuck, strings.Join(lacks, ", "), strings.Join(here, ", "))
		}
	}
	for _, a := range answers {
		if len(a.Voters) > 0 {
			return errors.New("a cluster already exists: waiting for the leader to add this server")
		}
	}
	switch {
	case sees.soloServer != "":
		return errors.New("another server is in bootstrap mode, so this server waits to be added: " + sees.soloServer)
	case expects < 2:
		return errors.New("waiting for a server with bootstrap_expect")
	case sees.disagrees != "" && sees.adopted > 0:
		return fmt.Errorf("%w: %s, another server has %d", errDisagree, sees.disagrees, expects)
	case sees.disagrees != "":
		return fmt.Errorf("%w: %s, this server has %d", errDisagree, sees.disagrees, s.expects)
	case len(sees.expecting) < expects:
		return fmt.Errorf("waiting for servers: %d of %d have joined", len(sees.expecting), expects)
	case len(sees.expecting) > maxServers:
		return fmt.Errorf("%d servers are waiting to bootstrap, the limit is %d", len(sees.expecting), maxServers)
	case err != nil:
		return fmt.Errorf("a server has not reported whether it belongs to a cluster: %w", err)
	case sees.expecting[0] != s.id:
		return nil // only the server with the lowest ID proposes
	}
	for _, id := range ids {
		if slices.Contains(sees.expecting, id) && !slices.Equal(answers[id].Sees, sees.expecting) {
			return errors.New("waiting until all servers see the same members: server " + id + " does not yet")
		}
	}
	return s.propose(ctx, sees.expecting, answers)
}

// configurationToAdopt returns the configuration that this server should install without a new
// proposal, or nil. That is the configuration that it has promised, once another server has
// installed it or all of its servers have accepted it.
func (s *server) configurationToAdopt(mine response, answers map[string]response) []string {
	if len(mine.Voters) > 0 || mine.LastIndex > 0 {
		return nil
	}
	promised := mine.Promise
	// Ignore a promised configuration that does not list this server. The promise was then made
	// under a previous node ID.
	if slices.Contains(promised.Servers, s.id) {
		for _, a := range answers {
			if slices.Equal(a.Voters, promised.Servers) {
				return promised.Servers
			}
		}
		if s.chosen(promised, answers) {
			return promised.Servers
		}
		return nil
	}
	// A server that lost its data during the bootstrap does not know what it promised. It may still
	// install the existing configuration under two conditions: no entry was ever committed, and no
	// server has promised a different configuration. No data can have been lost in that case.
	if voters := existingVoters(answers); slices.Contains(voters, s.id) && untouched(voters, answers) {
		return voters
	}
	return nil
}

// chosen reports whether all servers of p have accepted it under the same ballot, and enough of
// them respond to elect a leader. The proposer counts as having accepted even if it does not
// respond, because it accepts its own proposal before it asks any other server.
func (s *server) chosen(p promise, answers map[string]response) bool {
	if !p.isCurrent() {
		return false
	}
	here := 0
	for _, id := range p.Servers {
		a, ok := answers[id]
		switch {
		case ok && (a.Promise.Ballot != p.Ballot || !a.Promise.isCurrent() || !a.Promise.sameServers(p.proposal)):
			return false
		case ok:
			here++
		case id != p.Ballot.By:
			return false
		}
	}
	return here >= quorum(len(p.Servers))
}

// quorum returns the number of votes needed to elect a leader.
func quorum(voters int) int { return voters/2 + 1 }

// existingVoters returns the voters of the Raft configuration that the responding servers have
// installed. It returns nil if no server has a configuration, or if their configurations differ.
func existingVoters(answers map[string]response) (voters []string) {
	for _, a := range answers {
		if len(a.Voters) == 0 {
			continue
		}
		if voters != nil && !slices.Equal(voters, a.Voters) {
			return nil
		}
		voters = a.Voters
	}
	return voters
}

// untouched reports whether all voters of an initial configuration have responded, have no log
// entry after that configuration, and have promised no different one.
func untouched(voters []string, answers map[string]response) bool {
	for _, id := range voters {
		a, ok := answers[id]
		if !ok || a.LastIndex > 1 || (len(a.Voters) == 0 && len(a.Promise.Servers) > 0 && !slices.Equal(a.Promise.Servers, voters)) {
			return false
		}
	}
	return true
}

// install installs servers as this server's initial Raft configuration, and notifies the other
// servers. The argument as is the promise on which the caller based its decision. If the stored
// promise has changed since, install does nothing.
func (s *server) install(ctx context.Context, servers []string, as promise) error {
	s.mu.Lock()
	now, err := s.state()
	made := false
	if err == nil && len(now.Voters) == 0 && now.Promise.Ballot == as.Ballot && (now.Promise.Floor == as.Floor || !as.isCurrent()) {
		made, err = s.node.BootstrapServers(servers)
	}
	s.mu.Unlock()
	switch {
	case err != nil:
		return fmt.Errorf("cannot bootstrap the cluster: %w", err)
	case !made:
		return nil
	}
	s.logBootstrap(strings.Join(servers, " "))
	// Errors do not matter: the other servers would notice the configuration at their next attempt
	// anyway.
	_, _ = s.askAll(ctx, without(servers, s.id), request{Op: opMade})
	return nil
}

// propose asks all of servers to accept them as the initial configuration, and installs that
// configuration once every server has accepted.
func (s *server) propose(ctx context.Context, servers []string, answers map[string]response) error {
	next := ballot{By: s.id}
	for _, a := range answers {
		next.Round = max(next.Round, a.Promise.Floor.Round)
	}
	next.Round++
	dead, err := s.findDeadProposals(ctx, servers, next, answers)
	if err != nil {
		return err
	}
	call := request{Op: opAccept, Ballot: next, Servers: servers, Dead: dead}
	for _, id := range servers {
		call.Nonces = append(call.Nonces, answers[id].Nonce)
	}
	// This server accepts its own proposal before it asks the others. If it then crashes, a server
	// that has accepted the proposal knows that the proposer has accepted it too; see chosen.
	for _, ids := range [][]string{{s.id}, without(servers, s.id)} {
		got, err := s.askAll(ctx, ids, call)
		for id, a := range got {
			if a.Promise.Ballot != next {
				err = errors.Join(err, fmt.Errorf("server %s: %s", id, a.Refused))
			}
		}
		if err != nil {
			return fmt.Errorf("not all servers have accepted the initial configuration yet: %w", err)
		}
	}
	return s.install(ctx, servers, promise{Floor: next, Ballot: next, Servers: servers})
}

// findDeadProposals returns the other proposals that the servers have accepted before, after
// checking that none of them can still form a cluster. It first makes the servers of those
// proposals promise to reject all ballots below next. It returns an error if an earlier proposal
// cannot be abandoned safely.
func (s *server) findDeadProposals(ctx context.Context, servers []string, next ballot, answers map[string]response) ([]proposal, error) {
	held := otherPromises(servers, answers)
	if len(held) == 0 {
		return nil, nil
	}
	concerned := slices.Clone(servers)
	for _, p := range held {
		concerned = append(concerned, p.Servers...)
	}
	slices.Sort(concerned)
	// Ignore errors, because servers of an earlier proposal may be gone.
	got, _ := s.askAll(ctx, slices.Compact(concerned), request{Op: opPrepare, Ballot: next})
	for _, id := range servers {
		if a, ok := got[id]; !ok || a.Promise.Floor != next {
			return nil, fmt.Errorf("server %s did not acknowledge the bootstrap proposal; retrying", id)
		}
	}
	held = otherPromises(servers, got)
	for _, p := range held {
		if err := s.checkDead(p, servers, got); err != nil {
			return nil, err
		}
	}
	return held, nil
}

// checkDead returns nil if the earlier proposal p can no longer form a cluster once servers accept
// a new proposal. Otherwise the error says what to wait for. got holds the servers' responses to
// the request opPrepare, by server ID.
func (s *server) checkDead(p proposal, servers []string, got map[string]response) error {
	for _, id := range p.Servers {
		// This server's Raft configuration has a server of the earlier proposal p as a voter, so p
		// may already have formed a cluster. The other voters may have changed since.
		if slices.ContainsFunc(got[id].Voters, func(id string) bool { return slices.Contains(p.Servers, id) }) {
			return errors.New("a cluster already exists and includes server " + id)
		}
	}
	var outside, leftOut []string
	pending := false // some server may have installed p, or may still do so
	for i, id := range p.Servers {
		a, ok := got[id]
		remembers := ok && i < len(p.Nonces) && p.Nonces[i] == a.Nonce
		later := ok && a.Promise.Floor.compare(p.Ballot) > 0
		switch {
		case len(a.Voters) > 0:
			return nil // this server of p belongs to a different cluster
		case remembers && later && a.Promise.Ballot.compare(p.First) < 0 && !slices.Equal(a.Promise.Servers, p.Servers):
			return nil // this server never accepted p, and now never will
		}
		pending = pending || !later
		if !remembers || !slices.Contains(servers, id) {
			outside = append(outside, id)
		}
		if remembers && !slices.Contains(servers, id) {
			leftOut = append(leftOut, id)
		}
	}
	if !pending || len(outside) < quorum(len(p.Servers)) {
		return nil // p is installed nowhere, or could not reach a quorum
	}
	if len(outside)-len(leftOut) < quorum(len(p.Servers)) {
		return fmt.Errorf("%w: %s. If this persists, restart them with the bootstrap_expect and join addresses of the other servers",
			errLeftOut, strings.Join(leftOut, ", "))
	}
	return fmt.Errorf("waiting for the servers %s: they may have bootstrapped a cluster of %d servers. "+
		"If they or their data are permanently lost, stop the remaining servers (%s), empty their data directories, and start them again",
		strings.Join(outside, ", "), len(p.Servers), strings.Join(slices.DeleteFunc(slices.Clone(p.Servers), func(id string) bool {
			return slices.Contains(outside, id)
		}), ", "))
}

// otherPromises returns all proposals that any of servers has ever accepted, except proposals of
// exactly that set of servers.
func otherPromises(servers []string, answers map[string]response) (out []proposal) {
	for _, id := range servers {
		a := answers[id].Promise
		for _, p := range append(slices.Clone(a.Past), a.proposal) {
			if len(p.Servers) > 0 && !slices.Equal(p.Servers, servers) && !slices.ContainsFunc(out, p.is) {
				out = append(out, p)
			}
		}
	}
	return out
}

// without returns a copy of ids without id.
func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(s string) bool { return s == id })
}

// askAll sends a request to several servers concurrently, which may include this one. It returns
// the responses by server ID, and an error that lists the servers that did not respond.
func (s *server) askAll(ctx context.Context, ids []string, call request) (map[string]response, error) {
	var (
		mu   sync.Mutex
		wg   sync.WaitGroup
		out  = map[string]response{}
		errs []error
	)
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	for _, id := range ids {
		wg.Go(func() {
			var a response
			var err error
			if id == s.id {
				a, err = s.answer(call)
			} else {
				a, err = s.ask(ctx, id, call)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, fmt.Errorf("server %s: %w", id, err))
				return
			}
			out[id] = a
		})
	}
	wg.Wait()
	// Sort the errors, so that the same failures give the same text, which is logged only once.
	slices.SortFunc(errs, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) })
	return out, errors.Join(errs...)
}
