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
	"github.com/muster-sd/muster/agent/internal/discover"
)

// errClusterExists says that a server in bootstrap mode finds a cluster.
var errClusterExists = errors.New("bootstrap mode is set, but a cluster already exists: waiting for the leader to add this server")

// errNotJoined says why a server in dev mode has no leader.
var errNotJoined = errors.New("waiting for a join address to respond; without join addresses, a development agent starts its own cluster")

// tryAlone returns what a server in bootstrap mode does that has addresses of others: it
// looks whether they are a cluster before it begins one.
func (b *Bootstrapper) tryAlone(since time.Time) func(context.Context) error {
	return func(ctx context.Context) error {
		if b.Dev && len(b.livingServers()) < 2 {
			select {
			case <-b.searched:
			default:
				return nil
			}
			if !b.reached.Load() { // a cluster that begins now could never merge with the one that starts later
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
					return nil // as intended, its leader adds this server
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
		b.Logger.Info("no existing cluster was found; bootstrapping this server", "retry_join", discover.Redact(b.Join), "looked", looked.Round(time.Millisecond))
		return b.bootstrapAlone()
	}
}

// mayBootstrap reports whether a server in bootstrap mode that found no cluster has looked long
// enough. It need not look for long where nobody can be: if it knows of no other agent, and
// each address is its own or one at which nobody listens.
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

// Searched receives the result of each attempt to join, or nil if there are no addresses. The error names
// those that did not respond. Calls must not overlap.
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

// allRefused reports whether nobody listened at the addresses that an error of a
// join is about.
func allRefused(err error) bool {
	if err == nil {
		return true
	}
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(several.Unwrap(), func(err error) bool { return !allRefused(err) })
	}
	// The pool has only the text of it; the second one is that of Windows.
	return strings.HasSuffix(err.Error(), "connection refused") || strings.HasSuffix(err.Error(), "actively refused it.")
}
