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

// errDisagree says that servers expect different numbers.
var errDisagree = errors.New("cannot bootstrap: the servers have different bootstrap_expect values")

// errVoid says that a server made a first configuration and was gone until the
// others had given it up.
var errVoid = errors.New("a server has a configuration in which no leader can be elected, because its other servers have accepted a different one")

// errStuck says that a configuration lacks servers, and that this one, which is
// in it, is not free to take it over.
var errStuck = errors.New("a configuration exists in which no leader can be elected")

// errLeftOut reports that an earlier proposal can be given up only with servers that respond, but
// are not part of the new proposal. Usually they have no bootstrap_expect; see [visibleTo].
var errLeftOut = errors.New("cannot bootstrap without the servers of an interrupted attempt")

// stuck says which servers a configuration lacks to elect a leader, as long as none
// was ever elected, and which of its servers are here. There are none if it lacks
// none.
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

// isVoid reports whether too many servers of a configuration have promised another
// one: that is for good, since who has one accepts no proposal of it.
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

// voidError advises on the void configuration of server id, whose log ends at last. It may be that
// of a cluster with data, whose other servers lost their disks and then tried to bootstrap.
func voidError(id string, last uint64) error {
	if last > 1 {
		return fmt.Errorf(`%w: server %s has a log up to index %d, which may be the only copy; keep its data directory, and see "muster operator raft recover -h"`, errVoid, id, last)
	}
	return fmt.Errorf("%w: stop server %s, empty its data directory, which holds no user data, and start it again", errVoid, id)
}

// try makes the first configuration if that can be done now. Its error says what
// is waited for; there is none if another server is to act.
func (s *server) try(ctx context.Context) error {
	sees := s.visibleServers()
	expects := s.expected(sees)
	if expects < 2 && len(s.node.Promise()) == 0 {
		return nil // a leader adds this server
	}
	answers, err := s.askAll(ctx, slices.Concat(sees.expecting, sees.others), request{Op: opLook})
	mine, ok := answers[s.id]
	if !ok {
		return err
	}
	if first := s.configurationToAdopt(mine, answers); first != nil {
		return s.install(ctx, first, mine.Promise)
	}
	// In one order, so that what is found twice is said once.
	ids := slices.Sorted(maps.Keys(answers))
	for _, id := range ids {
		if isVoid(answers[id].Voters, answers) {
			return voidError(id, answers[id].LastIndex)
		}
	}
	for _, id := range ids {
		a := answers[id]
		if !slices.Contains(a.Voters, s.id) || err != nil {
			continue // who did not answer may lead it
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
		return nil // the first one proposes
	}
	for _, id := range ids {
		if slices.Contains(sees.expecting, id) && !slices.Equal(answers[id].Sees, sees.expecting) {
			return errors.New("waiting until all servers see the same members: server " + id + " does not yet")
		}
	}
	return s.propose(ctx, sees.expecting, answers)
}

// configurationToAdopt returns the configuration that this server is to make, because others
// did or can do nothing else, or nil.
func (s *server) configurationToAdopt(mine response, answers map[string]response) []string {
	if len(mine.Voters) > 0 || mine.LastIndex > 0 {
		return nil
	}
	promised := mine.Promise
	// What another server promised, whose ID this one has no more, is not to be made.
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
	// One that lost its memory in the middle of it cannot tell. If nothing was ever
	// committed, and nobody is bound otherwise, nothing is lost with it.
	if voters := existingVoters(answers); slices.Contains(voters, s.id) && untouched(voters, answers) {
		return voters
	}
	return nil
}

// chosen reports whether all servers of a configuration have promised it by the
// same ballot, and enough of them are here to elect a leader. Who proposed it
// promised before anybody else was asked.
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

// quorum is how many of some voters elect a leader.
func quorum(voters int) int { return voters/2 + 1 }

// existingVoters returns the voters of the one configuration that servers have, or nil.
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

// untouched reports whether all voters of a first configuration are there, have
// nothing in their logs but it, and did not promise another one.
func untouched(voters []string, answers map[string]response) bool {
	for _, id := range voters {
		a, ok := answers[id]
		if !ok || a.LastIndex > 1 || (len(a.Voters) == 0 && len(a.Promise.Servers) > 0 && !slices.Equal(a.Promise.Servers, voters)) {
			return false
		}
	}
	return true
}

// install makes a configuration, unless what was promised has changed meanwhile.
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
	// They would find out by themselves, a little later.
	_, _ = s.askAll(ctx, without(servers, s.id), request{Op: opMade})
	return nil
}

// propose asks for the promises of all servers of a first configuration, and makes
// it when it has them.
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
	// This server's own promise comes first, and stands for it when it is gone.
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
	return s.install(ctx, servers, promise{Floor: next, proposal: proposal{Ballot: next, Servers: servers}})
}

// findDeadProposals finds out whether what servers have promised before can be given up, and
// returns it.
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
	// Those that are gone are asked in vain.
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

// checkDead says why a proposal may still come about although servers accept another
// one, or nil.
func (s *server) checkDead(p proposal, servers []string, got map[string]response) error {
	for _, id := range p.Servers {
		// It may have begun as this and have others by now.
		if slices.ContainsFunc(got[id].Voters, func(id string) bool { return slices.Contains(p.Servers, id) }) {
			return errors.New("a cluster already exists and includes server " + id)
		}
	}
	var outside, leftOut []string
	pending := false // whether one may have made it, or may make it first
	for i, id := range p.Servers {
		a, ok := got[id]
		remembers := ok && i < len(p.Nonces) && p.Nonces[i] == a.Nonce
		later := ok && a.Promise.Floor.compare(p.Ballot) > 0
		switch {
		case len(a.Voters) > 0:
			return nil // it is part of another
		case remembers && later && a.Promise.Ballot.compare(p.First) < 0 && !slices.Equal(a.Promise.Servers, p.Servers):
			return nil // it never promised this, and will not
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
		return nil // nobody has it, or whoever does elects nobody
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

// otherPromises lists what the servers of a configuration have ever promised apart
// from it.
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

// without returns IDs but for one.
func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(s string) bool { return s == id })
}

// askAll asks several servers at once. The error is about those that did not
// answer.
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
	// In one order, so that the same is the same error, which is logged once.
	slices.SortFunc(errs, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) })
	return out, errors.Join(errs...)
}
