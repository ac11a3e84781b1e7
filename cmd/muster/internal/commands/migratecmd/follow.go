package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// watched maps each route that -follow watches with a blocking query to the kind of data that must
// be read again when the route changes.
var watched = map[string]parts{
	routeKeys:   partKeys,
	routeTokens: partObjects, routePolicies: partObjects, routeRoles: partObjects,
	routeMethods: partObjects, routeRules: partObjects, routeQueries: partObjects,
	routeNodes: partCatalog, routeServices: partCatalog, routeChecks: partCatalog,
}

// follower implements -follow. It repeatedly runs a pass over the kinds of data that have changed.
type follower struct {
	*migrator
	interval time.Duration // see passInterval
	dirty    atomic.Uint32 // the parts bits that the next pass must read
	wake     chan struct{}
	// printed holds the skip and conflict lines that earlier passes printed, so that they are not
	// repeated. Each value is the set of data kinds that the pass had read.
	printed map[line]parts
}

// runFollow copies changes until the migration is finished or ctx is canceled. It retries failed
// passes. The exception is a [permanentError] before the first successful pass, which it returns.
func (m *migrator) runFollow(ctx context.Context, interval time.Duration) error {
	var watches sync.WaitGroup
	defer watches.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &follower{migrator: m, interval: interval, wake: make(chan struct{}, 1), printed: map[line]parts{}}
	f.dirty.Store(uint32(allParts))
	var following, unfinished bool
	var failure string
	for {
		began := time.Now()
		p := m.newPass(parts(f.dirty.Swap(0)))
		err := p.run(ctx, p.identify, p.readSource, p.compare, p.apply)
		_, refused := errors.AsType[permanentError](err)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errFinished) && unfinished:
			fmt.Fprintln(m.streams.Err, "The migration is finished.")
			return nil
		case refused && !following:
			return err
		case err != nil:
			f.dirty.Store(uint32(allParts))
			if err.Error() != failure {
				failure = err.Error()
				fmt.Fprintf(m.streams.Err, "Warning: the pass failed and will be retried: %s\n", failure)
			}
		default:
			f.print(p, !following)
			if !following {
				f.startWatches(ctx, &watches, &p.source)
			}
			if !following || failure != "" {
				fmt.Fprintln(m.streams.Err, "Following changes.")
			}
			following, failure = true, ""
		}
		unfinished = unfinished || p.status.Phase != ""
		f.wait(ctx, began)
	}
}

// wait returns when the next pass is due.
func (f *follower) wait(ctx context.Context, previous time.Time) {
	backoff.Sleep(ctx, f.interval-time.Since(previous))
	select {
	case <-ctx.Done():
	case <-f.wake:
	case <-time.After(2*f.interval - time.Since(previous)):
	}
}

// print prints the changes of a pass, and the skips and conflicts that are new.
func (f *follower) print(p *pass, always bool) {
	var lines []line
	current := map[line]parts{}
	for l, among := range f.printed {
		// Keep remembering an earlier output line if it may concern a kind of data that this pass
		// did not read. Otherwise a later pass would print the line again.
		if among&^p.parts != 0 {
			current[l] = among &^ p.parts
		}
	}
	for _, l := range p.lines {
		if f.printed[l] == 0 {
			lines = append(lines, l)
		}
		if l.verb == skip || l.verb == conflict {
			current[l] = p.parts
		}
	}
	f.printed = current
	if len(lines) > 0 || always {
		printLines(f.streams.Out, lines)
	}
}

// startWatches starts blocking queries against Consul, from the indexes that a complete pass has
// read. It also watches Muster, because hosts join there and operators resolve conflicts there.
// Muster's keys need no watch, because Muster rejects writes to the keys that Consul owns.
func (f *follower) startWatches(ctx context.Context, watches *sync.WaitGroup, source *side) {
	for route := range watched {
		if strings.HasPrefix(route, "acl/") && !source.storesACLs {
			continue
		}
		index := source.indexes[route]
		watches.Go(func() { f.watch(ctx, f.consul, route, index) })
		if route != routeKeys {
			watches.Go(func() { f.watch(ctx, f.muster, route, 0) })
		}
	}
}

// watch requests a pass whenever the index of route changes. If the request fails or the index
// decreases, watch requests a complete pass, which checks Consul's state and reports the cause.
func (f *follower) watch(ctx context.Context, c *client, route string, index uint64) {
	for ctx.Err() == nil {
		began := time.Now()
		query := withParameter(route, fmt.Sprintf("consistent&index=%d&wait=%s", index, watchWait))
		header, err := c.do(ctx, http.MethodGet, query, nil, nil, watchWait+watchWait/16)
		next := indexOf(header)
		if err != nil || next < index {
			f.invalidate(allParts)
		} else if next > index {
			f.invalidate(watched[route])
		}
		index = next
		backoff.Sleep(ctx, f.interval/2-time.Since(began))
	}
}

func (f *follower) invalidate(changed parts) {
	f.dirty.Or(uint32(changed))
	select {
	case f.wake <- struct{}{}:
	default:
	}
}
