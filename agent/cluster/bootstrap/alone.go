package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// errClusterExists means that a server in bootstrap mode has found an existing cluster, and so does
// not create its own.
var errClusterExists = errors.New("bootstrap mode is set, but a cluster already exists: waiting for the leader to add this server")

// errNotJoined explains why a server in dev mode has no leader: its join addresses have not
// responded yet.
var errNotJoined = errors.New("waiting for a join address to respond; without join addresses, a development agent starts its own cluster")

// tryAlone returns the function that [Bootstrapper.Run] calls repeatedly in bootstrap mode and dev
// mode. The function searches for an existing cluster, and bootstraps a single-server cluster if it
// finds none. Its error says what it is waiting for. since is the start of the search. If several
// servers in bootstrap mode see each other, only the one with the lowest ID bootstraps.
func (b *Bootstrapper) tryAlone(since time.Time) func(context.Context) error {
	return func(ctx context.Context) error {
		if b.Dev && len(b.livingServers()) < 2 {
			select {
			case <-b.searched:
			default:
				return nil
			}
			// Keep waiting. A cluster that is bootstrapped now could never merge with the cluster
			// that starts later at the join addresses.
			if !b.reached.Load() {
				since = time.Now()
				return errNotJoined
			}
		}
		var ids []string
		first := b.ID
		for _, m := range b.livingServers() {
			if m.ID == b.ID {
				continue
			}
			ids = append(ids, m.ID)
			if m.Tags["bootstrap"] != "" {
				first = min(first, m.ID)
			}
		}
		answers, err := b.server.askAll(ctx, ids, request{Op: opLook})
		for _, id := range slices.Sorted(maps.Keys(answers)) {
			if voters := answers[id].Voters; len(voters) > 0 {
				if b.Dev {
					return nil // normal in dev mode: the existing cluster's leader adds this server
				}
				return fmt.Errorf("%w (its servers: %s)", errClusterExists, strings.Join(voters, ", "))
			}
		}
		looked := time.Since(since)
		switch {
		case err != nil:
			return fmt.Errorf("bootstrap mode is set, but a server has not reported whether it belongs to a cluster: %w", err)
		case first != b.ID:
			return fmt.Errorf("bootstrap mode is set on several servers: waiting for server %s to bootstrap the cluster", first)
		case !b.mayBootstrap(looked):
			return errors.New("bootstrap mode is set and join addresses are configured: searching for an existing cluster before bootstrapping")
		}
		b.Logger.Info("no existing cluster was found; bootstrapping this server", "retry_join", autojoin.Redact(b.Join), "looked", looked.Round(time.Millisecond))
		return b.bootstrapAlone()
	}
}

// mayBootstrap reports whether a server in bootstrap mode has searched long enough without finding
// a cluster. looked is the duration of the search so far. The server need not wait if no other
// agent can exist: it knows no other member, and each join address is its own or refuses
// connections.
func (b *Bootstrapper) mayBootstrap(looked time.Duration) bool {
	select {
	case <-b.searched:
	default:
		return looked >= aloneLimit
	}
	return looked >= aloneSearch || (b.noOtherListener && !b.KnewMembers && !b.meetsOthers())
}

func (b *Bootstrapper) meetsOthers() bool {
	return slices.ContainsFunc(b.Pool.Members(), func(m gossip.Member) bool { return m.ID != b.ID })
}

// Searched must be called with the result of each attempt to join the retry_join addresses, or with
// nil if there are none. err describes the addresses that did not respond. Calls must not overlap.
func (b *Bootstrapper) Searched(err error) {
	b.reached.Store(err == nil)
	select {
	case <-b.searched:
	default:
		b.noOtherListener = allRefused(err)
		close(b.searched)
	}
	b.server.wake()
}

// allRefused reports whether every failure in a join error is a refused connection. It returns true
// for nil.
func allRefused(err error) bool {
	if err == nil {
		return true
	}
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(several.Unwrap(), func(err error) bool { return !allRefused(err) })
	}
	// The gossip pool returns only the error's text.
	return strings.HasSuffix(err.Error(), errno.Refused.Error())
}
