package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/muster-sd/muster/agent/incident"
)

// joiner exchanges state with members at given addresses, and knows whether they let this
// one in. The table's mutex guards the fields that change.
type joiner struct {
	*common
	foreign *foreignClusters
	lookup  func(ctx context.Context, host string) ([]netip.Addr, error)

	rejection error // of the exchange that goes on: a member that is gone keeps this one out
	refused   error // of the last round of joins, if somebody refused this member
	rounds    int   // how many rounds of joins go on
	accepted  bool  // somebody has let this member in

	merges refusedMerges
}

// undecided reports whether it is not clear yet if anybody lets this client in. It may hear
// of servers before that. The table's mutex is held.
func (j *joiner) undecided() bool { return !j.self.server && !j.accepted && j.rounds > 0 }

// join exchanges members with those at the addresses. It returns how many answered, and
// the reasons of those who did not.
func (j *joiner) join(ctx context.Context, addresses []string) (n int, err error) {
	targets, lookupErr := j.expandAll(ctx, addresses)
	n, err = j.joinAll(ctx, targets)
	return n, errors.Join(lookupErr, err)
}

// expandAll resolves the addresses of a join. The result is valid even if some of them fail.
func (j *joiner) expandAll(ctx context.Context, addresses []string) ([]netip.AddrPort, error) {
	if len(addresses) > maxJoin {
		return nil, fmt.Errorf("cannot join %d addresses at once: the limit is %d", len(addresses), maxJoin)
	}
	var targets []netip.AddrPort
	var errs []error
	for _, address := range addresses {
		found, err := j.expand(ctx, address)
		if err != nil {
			errs = append(errs, fmt.Errorf("Failed to join %s: %w", address, err))
			continue
		}
		for _, at := range found {
			if !slices.Contains(targets, at) {
				targets = append(targets, at)
			}
		}
		if len(targets) > maxJoinExpanded {
			return nil, fmt.Errorf("cannot join: the names resolve to more than %d addresses", maxJoinExpanded)
		}
	}
	return targets, errors.Join(errs...)
}

// joinAll joins several addresses, some at a time.
func (j *joiner) joinAll(ctx context.Context, targets []netip.AddrPort) (int, error) {
	j.table.mu.Lock()
	j.rounds++
	j.table.mu.Unlock()
	errs := make([]error, len(targets))
	var group sync.WaitGroup
	slots := make(chan struct{}, parallelJoins)
	for i, at := range targets {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			if err := j.joinOne(ctx, at); err != nil {
				errs[i] = fmt.Errorf("Failed to join %s: %w", at, err)
			}
		})
	}
	group.Wait()
	n := 0
	for _, err := range errs {
		if err == nil {
			n++
		}
	}
	err := errors.Join(errs...)
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	if IsRefusal(err) || n > 0 {
		j.setRefused(err)
	}
	j.rounds--
	if j.rounds == 0 && !j.accepted {
		j.table.markChanged()
	}
	return n, err
}

// setRefused takes over whether somebody refused this member: err says so, or is another
// one, or nil. The table's mutex is held.
func (j *joiner) setRefused(err error) {
	if !IsRefusal(err) {
		err = nil
	}
	if (err == nil) != (j.refused == nil) {
		j.table.markChanged() // somebody may wait to learn it
	}
	j.refused = err
}

// joinOne exchanges state with the member at an address, unless ctx ends first.
func (j *joiner) joinOne(ctx context.Context, at netip.AddrPort) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	j.tasks.run(func() { done <- j.exchange(at) })
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-j.tasks.ctx.Done():
		return ErrClosed
	case err := <-done:
		if err != nil {
			return j.joinError(at, err)
		}
	}
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	// Whoever is there is known, and may not have been let in again.
	if err := j.foreign.refusalAt(at); err != nil {
		return err
	}
	err := j.rejection
	j.rejection = nil
	if err == nil && !j.accepted {
		j.accepted = true
		j.table.markChanged()
	}
	return err
}

// joinError puts memberlist's error in the words of this package.
func (j *joiner) joinError(at netip.AddrPort, err error) error {
	if one := errors.Unwrap(err); one != nil {
		err = one // memberlist lists the one error there is
	}
	text := strings.TrimPrefix(err.Error(), "failed to join "+at.String()+": ")
	kind := incident.OtherKey
	switch {
	case strings.Contains(text, undecipherable):
		text = "the agents use different gossip keys (encrypt): " + text
	case strings.Contains(text, "encryption is configured but remote state is not encrypted"):
		text = "only one of the two agents has a gossip key (encrypt): " + text
	case strings.Contains(text, "remote state is encrypted and encryption is not configured"):
		text = "it has a gossip key and this agent has none (encrypt): " + text
	case text == "EOF":
		text, kind = "the remote agent closed the connection; check its log", ""
	default:
		kind = j.merges.kindOf(text)
	}
	if err = errors.New(strings.TrimPrefix(text, refusalMark)); kind != "" {
		return kind.Mark(err)
	}
	return err
}

// expand returns the addresses that one address of a join stands for: an IP
// address or a host name, with or without a port.
func (j *joiner) expand(ctx context.Context, address string) ([]netip.AddrPort, error) {
	host, port, err := splitAddress(address, j.self.at.Port())
	if err != nil {
		return nil, err
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(addr.Unmap().WithZone(""), port)}, nil
	}
	addrs, err := j.lookup(ctx, host)
	if err != nil {
		return nil, incident.Unresolved.Mark(fmt.Errorf("cannot resolve %q: %w", host, err))
	}
	var out []netip.AddrPort
	for _, addr := range addrs {
		if at := netip.AddrPortFrom(addr.Unmap().WithZone(""), port); !slices.Contains(out, at) {
			out = append(out, at)
		}
	}
	if len(out) == 0 {
		return nil, incident.Unresolved.Mark(fmt.Errorf("the name %q has no address", host))
	}
	return out, nil
}

// splitAddress cuts a host and a port from an address that may lack the port.
func splitAddress(address string, defaultPort uint16) (host string, port uint16, err error) {
	address = strings.TrimSpace(address)
	if address == "" {
		return "", 0, errors.New("the address is empty")
	}
	bare := address
	if strings.HasPrefix(bare, "[") && strings.HasSuffix(bare, "]") {
		bare = bare[1 : len(bare)-1]
	}
	if addr, err := netip.ParseAddr(bare); err == nil {
		return addr.String(), defaultPort, nil
	}
	if !strings.Contains(address, ":") {
		return address, defaultPort, nil
	}
	host, word, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(word, 10, 16)
	if err != nil || n == 0 || host == "" {
		return "", 0, fmt.Errorf("invalid address %q: expected a host and a port from 1 to 65535", address)
	}
	return host, uint16(n), nil
}
