package witness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// refusals holds the servers that a client agent keeps out of its gossip pool. Its times are by the
// monotonic clock, so that no step of the wall clock can prolong a refusal.
type refusals struct {
	servers map[Server]*refused
	// began is when the wait for the former servers began, or zero if this process has refused no
	// server since it last accepted a statement. latest is the time of the latest refusal, or of the
	// start of this process.
	began, latest time.Time
	// inherited is how long earlier processes have waited. The next refusal continues their wait.
	inherited time.Duration
}

type refused struct {
	reason Reason
	at     time.Time // the time of the latest refusal
	silent bool      // the server has made no statement in response to the latest request
}

func (r *refusals) list() []Server { return slices.Collect(maps.Keys(r.servers)) }

func (r *refusals) remaining() time.Duration { return max(maxRefusal-time.Since(r.began), 0) }

// waited returns how long the agent will have waited for its former servers after the time ahead. A
// wait is over once the agent has refused no server for maxRefusal.
func (r *refusals) waited(ahead time.Duration) time.Duration {
	switch {
	case time.Since(r.latest) > maxRefusal:
		return 0
	case r.began.IsZero():
		return r.inherited
	}
	return min(time.Since(r.began)+ahead, maxRefusal)
}

// stop ends the wait for the former servers, and reports whether the agent was waiting.
func (r *refusals) stop() bool {
	waiting := !r.began.IsZero() || r.inherited > 0
	r.began, r.inherited = time.Time{}, 0
	return waiting
}

// RefusalError is the error of a request that the agent does not send, because it refuses a server.
type RefusalError struct{ ServerRefusal }

// Error begins with the words that clients know from an agent without servers.
func (e *RefusalError) Error() string {
	return fmt.Sprintf("No known Consul servers: this agent refuses the server at %s %s. %s", e.Server, e.Explanation(), e.Advice())
}

// Unwrap gives the error the code of any other outage.
func (e *RefusalError) Unwrap() error { return &mvcc.Error{Code: mvcc.NoLeader, Text: e.Error()} }

// Refusal describes why the agent uses no server, if it waits for its former servers while it refuses
// a server that works.
func (w *Witness) Refusal() (out ServerRefusal, ok bool) {
	w.mu.Lock()
	for server, r := range w.refusals.servers {
		if !r.silent && !w.refusals.began.IsZero() && (!ok || server.Gossip.Compare(out.Server) < 0) {
			out, ok = ServerRefusal{Server: server.Gossip, Reason: r.reason, Remaining: w.refusals.remaining()}, true
		}
	}
	w.mu.Unlock()
	if ok {
		self := w.Pool.Self()
		out.Agent = self.AddrPort()
	}
	return out, ok
}

// Err returns the result of [Witness.Refusal] as a [RefusalError], or nil.
func (w *Witness) Err() error {
	if r, ok := w.Refusal(); ok {
		return &RefusalError{r}
	}
	return nil
}

// refuse drops a server from the gossip pool, and returns the error for requests to that server.
// It returns nil if the agent has already waited for maxRefusal.
func (w *Witness) refuse(server Server, reason Reason) error {
	self := w.Pool.Self()
	w.mu.Lock()
	all := &w.refusals
	if w.joins > 0 {
		w.mu.Unlock()
		return errNoLeader // an operator's join is about to decide
	}
	if all.began.IsZero() || time.Since(all.latest) > maxRefusal {
		all.began = time.Now().Add(-all.waited(0))
		loop.Wake(w.saveSoon)
		loop.Wake(w.askSoon)
	}
	refusal, former := ServerRefusal{self.AddrPort(), server.Gossip, reason, all.remaining()}, w.memory.Voters
	if refusal.Remaining == 0 {
		w.mu.Unlock()
		return nil
	}
	all.latest = time.Now()
	_, known := all.servers[server]
	fits := known || len(all.servers) < maxRefused
	if fits {
		all.servers[server] = &refused{reason: reason, at: all.latest}
		w.Pool.Exclude(server.ID, server.Gossip)
	}
	w.mu.Unlock()
	if !known { // later, the connection may lead to a former server that has the same node ID
		w.Agent.Disconnect(server.ID)
	}
	if fits && !known {
		loop.Wake(w.askSoon) // tells the server of the refusal
		w.Logger.Error("refusing a server, and waiting for the former servers", "server", server.Gossip, "reason", reason.clause(),
			"former_servers", former, "remaining", refusal.Remaining.Round(time.Second), "fix", refusal.Advice(), incident.Probed.Attr())
	}
	return &RefusalError{refusal}
}

// readmitAll lets all refused servers join the gossip pool again.
func (w *Witness) readmitAll() { w.readmit(func(*refused) bool { return true }) }

func (w *Witness) readmit(which func(*refused) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for server, r := range w.refusals.servers {
		if which(r) {
			delete(w.refusals.servers, server)
			w.Pool.Readmit(server.Gossip)
		}
	}
}

// keepAsking repeats the comparison with the refused servers while the agent waits for its former
// servers, until ctx is done. The result changes when the time is up, when an operator has run
// "muster join", or when retry_join leads to other addresses.
func (w *Witness) keepAsking(ctx context.Context) {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.askSoon:
		case <-due:
		}
		w.readmit(func(r *refused) bool { return time.Since(r.at) >= refusalExpiry })
		w.mu.Lock()
		servers, waiting := w.refusals.list(), !w.refusals.began.IsZero()
		w.mu.Unlock()
		pause := min(scaled(updateInterval, w.Pool.Live()), maxRepeat)
		if waiting {
			var calls sync.WaitGroup
			for _, server := range servers {
				calls.Go(func() { w.askAgain(ctx, server, pause) })
			}
			calls.Wait()
		}
		if due = nil; len(servers) > 0 {
			due = time.After(pause)
		}
	}
}

// askAgain compares the memory with a refused server, and joins that server if the refusal has ended.
func (w *Witness) askAgain(ctx context.Context, server Server, pause time.Duration) {
	self, request := w.Pool.Self(), w.request()
	w.mu.Lock()
	before := w.refusals.servers[server]
	if before != nil {
		request.Refusal, request.Repeat = ServerRefusal{self.AddrPort(), server.Gossip, before.reason, w.refusals.remaining()}, pause
	}
	w.mu.Unlock()
	if before == nil {
		return
	}
	if w.compare(ctx, request, w.outside(server.ID, server.RPC)) != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		before.silent = true // if the server was refused again, a new entry has replaced this one
		return
	}
	w.readmit(func(r *refused) bool { return r == before })
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := w.Pool.Join(limited, []string{server.Gossip.String()}); err != nil {
		w.Logger.Debug("cannot join a server that this agent no longer refuses", "error", err)
	}
}

func (w *Witness) outside(id, address string) callFunc {
	return func(ctx context.Context, query []byte) ([]byte, error) {
		return w.Outside.Call(ctx, id, address, query)
	}
}
