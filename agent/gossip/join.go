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

	"github.com/muster-sd/muster/internal/incident"
)

// joiner exchanges state with the members at given addresses, and tracks whether they admit this
// member. The table's mutex guards the mutable fields.
type joiner struct {
	*common
	foreign *foreignClusters

	// rejection is set during an exchange of member lists if this agent's name is still reserved
	// for a failed node. joinOne returns the error, and clears the field.
	rejection error
	// refused is the error of the last round of joins, if the pool rejected this member.
	refused  error
	rounds   int  // number of joinAll calls in progress
	accepted bool // some member has admitted this member

	merges refusedMerges
}

// undecided reports whether this is a client agent that is joining, and that no member has admitted
// yet. Such an agent may already have learned of servers. The caller must hold the table's mutex.
func (j *joiner) undecided() bool { return !j.self.server && !j.accepted && j.rounds > 0 }

// join exchanges state with the members at the addresses. It returns the number of successful
// joins, and the errors of the failed ones.
func (j *joiner) join(ctx context.Context, addresses []string) (n int, err error) {
	targets, lookupErr := j.expandAll(ctx, addresses)
	n, err = j.joinAll(ctx, targets)
	return n, errors.Join(lookupErr, err)
}

// ResolveJoinList returns the gossip addresses to which join addresses lead. It omits the names that do not
// resolve.
func (p *Pool) ResolveJoinList(ctx context.Context, addresses []string) []netip.AddrPort {
	found, _ := p.joiner.expandAll(ctx, addresses)
	return found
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

// joinAll joins the targets, up to parallelJoins at a time, and returns the number of successful
// joins.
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

// setRefused stores err in j.refused if it is a rejection of this member (see [IsRefusal]), and
// otherwise clears j.refused. The caller must hold the table's mutex.
func (j *joiner) setRefused(err error) {
	if !IsRefusal(err) {
		err = nil
	}
	if (err == nil) != (j.refused == nil) {
		j.table.markChanged() // wakes the callers of AwaitAdmission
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
	// The exchange of member lists can succeed although this agent has dropped the member at that
	// address for belonging to another cluster. The member stays excluded, so report the join as
	// failed.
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

// joinError rewrites memberlist's error from a failed join for operators, and marks it with its
// incident kind.
func (j *joiner) joinError(at netip.AddrPort, err error) error {
	if one := errors.Unwrap(err); one != nil {
		err = one // memberlist wraps the single error in a list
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

// expand resolves one join address, which is an IP address or a host name, with an optional port.
// The port defaults to this member's gossip port.
func (j *joiner) expand(ctx context.Context, address string) ([]netip.AddrPort, error) {
	host, port, err := splitAddress(address, j.self.at.Port())
	if err != nil {
		return nil, err
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(addr.Unmap().WithZone(""), port)}, nil
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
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

// splitAddress splits an address into host and port. It returns defaultPort if the address has no
// port.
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
