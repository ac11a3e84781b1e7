package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Read evaluates a query on a server.
func (s *Store) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	subscribed, err := s.subscribes(o, q), mvcc.CheckDatacenter(o.Datacenter, s.Datacenter)
	if err == nil && !subscribed {
		err = s.allowQuery(ctx, o, q)
	}
	if err != nil {
		return nil, mvcc.Meta{}, err
	}
	if refusal := state.Prepare(q); refusal != nil {
		if refusal.Err != nil {
			return nil, mvcc.Meta{}, refusal.Err
		}
		return refusal.Txn, mvcc.Meta{}, nil
	}
	query, err := state.EncodeQuery(q)
	if err != nil {
		return nil, mvcc.Meta{}, err
	}
	if o.Index > 0 && s.generation.outdated(o.Index) {
		// The caller's index is from a cluster that has been replaced, so no change would wake the
		// query. Return after a short wait. Returning at once would make clients that never lower
		// their index poll in a tight loop.
		o.Wait = min(o.Wait, minBlockingWait)
	}
	var a answer
	switch {
	case subscribed:
		a, err = s.await(ctx, o, q, query)
	case o.Index == 0 && len(query)+len(o.Token) <= maxSharedQuery && !o.AsOf.Asked():
		a, err = s.group(o, query).Do(ctx)
	default:
		a, err = s.fetchInGeneration(ctx, o, q, query)
	}
	if !o.AsOf.Asked() {
		s.generation.note(a.meta)
	}
	if err == nil {
		s.noteAccepted(o.Token)
	}
	return a.value, a.meta, err
}

// group returns the group that coalesces concurrent requests with the same query,
// consistency mode and token. The key needs no datacenter, because a Store serves only one.
func (s *Store) group(o mvcc.ReadOptions, query []byte) *coalesce.Group[answer] {
	var buf [128]byte
	b := binary.AppendUvarint(append(buf[:0], byte(o.Mode)), uint64(max(o.MaxStale, 0)))
	b = append(binary.AppendUvarint(b, uint64(len(o.Token))), o.Token...)
	key := string(append(b, query...))
	return cache.GetOrPut(s.shared, key, func(*coalesce.Group[answer]) bool { return true }, func() *coalesce.Group[answer] {
		// The group outlives the request. It keeps copies, because the caller's strings may be
		// slices of a much larger URL.
		o := mvcc.ReadOptions{Token: strings.Clone(o.Token), Mode: o.Mode, MaxStale: o.MaxStale}
		q, err := state.DecodeQuery(query)
		return &coalesce.Group[answer]{Ask: func(ctx context.Context) (answer, error) {
			if err != nil {
				return answer{}, err
			}
			return s.fetch(ctx, o, q, query)
		}}
	})
}

// fetch sends a query to the servers, along with the version of the cached response, if any.
func (s *Store) fetch(ctx context.Context, o mvcc.ReadOptions, q any, query []byte) (answer, error) {
	r := rpc.QueryRequest{From: s.ID, Token: o.Token, Options: o, Short: o.Index == 0, Sharing: rpc.ShareDecoded, Query: query}
	var had *response
	keep := state.ClientCacheable(q) && !o.AsOf.Asked()
	if keep {
		if had = s.lastResponse(q, query, o.Token); had != nil {
			r.Have = had.stamp
		}
	}
	if keep && s.wantsDifferences(r, q, had) {
		began := time.Now()
		if a, err := s.fetchDifferences(ctx, r, q, had); err != errNoDifferences {
			return a, err
		}
		r.Options.Wait = max(0, o.Wait-time.Since(began))
	}
	reply, err := s.Ask(ctx, r)
	switch {
	case err != nil:
		return answer{meta: reply.Meta}, err
	case reply.Same && had == nil:
		return answer{}, &mvcc.Error{Code: mvcc.Internal, Text: "the server reported an unchanged result, but this agent has no cached copy"}
	case reply.Same:
		return answer{had.value, reply.Meta}, nil
	case !keep:
		value, err := Decode(q, &reply)
		return answer{value, reply.Meta}, err
	}
	return s.keepResponse(q, r, &reply, func() (*response, int, error) {
		value, err := Decode(q, &reply)
		return &response{value: value}, decodedFactor * reply.Size(), err
	})
}

// Decode decodes the reply to the query q. The result may be shared, and must not be modified. If it
// is shared, Decode sets [mvcc.Meta.Pin] in the reply.
func Decode(q any, reply *rpc.Reply) (any, error) {
	if reply.Large == nil {
		return state.DecodeQueryResult(q, reply.Body)
	}
	reply.Meta.Pin = reply.Large
	return reply.Large.Decode(func(body io.Reader) (any, error) { return state.ReadQueryResult(q, body, reply.Size()) })
}

// Elsewhere sends a point-in-time read to each of the other servers in turn, until one of them has
// that point in its history.
func (s *Store) Elsewhere(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	query, err := state.EncodeQuery(q)
	if err != nil {
		return nil, mvcc.Meta{}, err
	}
	r := rpc.QueryRequest{From: s.ID, Token: o.Token, Forwarded: true, Options: o, Short: true, Sharing: rpc.ShareDecoded, Query: query}
	err = errNoServer
	for _, id := range s.Servers.List() {
		var reply rpc.Reply
		if reply, err = s.askOne(ctx, id, r); err == nil {
			value, err := Decode(q, &reply)
			return value, reply.Meta, err
		}
	}
	return nil, mvcc.Meta{}, err
}

// Query is a rate-limited [Store.Ask] for calls that are not queries of the state.
func (s *Store) Query(ctx context.Context, o mvcc.ReadOptions, query []byte) (rpc.Reply, error) {
	if err := s.admit(ctx, o); err != nil {
		return rpc.Reply{}, err
	}
	return s.Ask(ctx, rpc.QueryRequest{From: s.ID, Token: o.Token, Options: o, Short: o.Index == 0, Query: query})
}

// Ask sends a request to any server, and retries until the hold timeout.
func (s *Store) Ask(ctx context.Context, r rpc.QueryRequest) (rpc.Reply, error) {
	var asked []string
	var reply rpc.Reply
	end := time.Now().Add(r.Options.Wait)
	err := method.Failover{
		Hold: s.holdTimeout, GiveUp: s.None,
		Try: func(string) (retry bool, err error) {
			r.Options.Wait, asked = max(0, time.Until(end)), s.Servers.List()
			attempt := r
			attempt.Hedge = new(rpc.Hedge)
			if reply, err = s.askAny(ctx, asked, attempt); err != nil && ctx.Err() != nil {
				return false, ctx.Err()
			}
			return method.Read.Retry(err), err
		},
		// If a new server has joined while the query was blocked, restart the time limit for
		// retries.
		Progress: func() bool {
			return r.Options.Wait > 0 && slices.ContainsFunc(s.Servers.List(), func(id string) bool { return !slices.Contains(asked, id) })
		},
	}.Run(ctx)
	if err == nil && r.Options.Index == 0 && s.lags(reply.Meta) {
		reply = s.askCurrent(ctx, r, reply)
	}
	return reply, err
}

// lags reports whether a result comes from a server that lacks the leader's recent changes.
func (s *Store) lags(meta mvcc.Meta) bool {
	return meta.Mode == mvcc.Stale && meta.LastContact > rpc.MaxLag && meta.LastContact > s.Scale(rpc.MaxLag)
}

// askCurrent repeats a read at another server, because the first response came from a server that
// lags behind the leader. The parameter lagging is that response. askCurrent skips the second
// request if the best other server has recently failed or lagged too. It returns the more recent
// response.
func (s *Store) askCurrent(ctx context.Context, r rpc.QueryRequest, lagging rpc.Reply) rpc.Reply {
	servers := s.Servers.List()
	if len(servers) == 0 || s.Servers.avoids(servers[0], time.Now(), false) {
		return lagging
	}
	limited, cancel := context.WithTimeout(ctx, max(s.Scale(hedgeDelay)/2, 2*s.Timing.RoundTrip(servers[0])))
	defer cancel()
	reply, err := s.askOne(limited, servers[0], r)
	if limited.Err() != nil && ctx.Err() == nil {
		s.Servers.Failed(servers[0])
	}
	if err != nil || reply.Meta.LastContact > lagging.Meta.LastContact {
		return lagging
	}
	return reply
}

// askAny sends a request to the first server, and to the next one if that fails. A non-blocking
// read also goes to the next server if the first one has not responded within hedgeDelay, because a
// dead host returns no error. The first successful response is returned.
func (s *Store) askAny(ctx context.Context, servers []string, r rpc.QueryRequest) (rpc.Reply, error) {
	if len(servers) == 0 {
		return rpc.Reply{}, errNoServer
	}
	type result struct {
		reply rpc.Reply
		err   error
	}
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	others := make(chan result, 1)
	askOthers := func() {
		reply, err := s.askAny(asking, servers[1:], r)
		others <- result{reply, err}
		if err == nil {
			cancel() // abandon the request to the first server
		}
	}
	slow := s.Scale(hedgeDelay)
	if r.Options.Index > 0 {
		slow = math.MaxInt64
	}
	timer := time.AfterFunc(slow, askOthers)
	reply, err := s.askOne(asking, servers[0], r)
	late := !timer.Stop()
	if err == nil || ctx.Err() != nil || (asking.Err() == nil && !method.Read.Retry(err)) {
		return reply, err
	}
	if late {
		s.Servers.Failed(servers[0])
	} else {
		askOthers()
	}
	if other := <-others; !errors.Is(other.err, errNoServer) {
		return other.reply, other.err
	}
	return reply, err
}

// askOne sends a request to one server and reports the outcome to the router.
func (s *Store) askOne(ctx context.Context, id string, r rpc.QueryRequest) (rpc.Reply, error) {
	limited, idle := rpc.NewIdleTimer(ctx, s.attemptTimeout(r.Options, s.Timing.RoundTrip(id)))
	r.Progress = idle.Restart
	var reply rpc.Reply
	keep := func(got rpc.Reply) error {
		reply = got
		return nil
	}
	began := time.Now()
	err := s.Calls.Query(limited, id, &r, keep)
	// The connection broke, but the server is alive. Retry there, because using another server
	// would leave this agent with a second connection.
	if rpc.Broken(err) && s.Servers.isAlive(id) {
		r.Options.Wait = max(0, r.Options.Wait-time.Since(began))
		err = s.Calls.Query(limited, id, &r, keep)
	}
	err = idle.Stop(err)
	if denial, ok := errors.AsType[*rpc.Denial](err); ok {
		reply.Meta, err = denial.Meta, denial.Err
	}
	switch {
	case err == nil && s.lags(reply.Meta):
		s.Servers.setLagging(id, s.Scale(minAvoidTime))
	case err == nil:
		s.Servers.Served(id)
	case ctx.Err() == nil && rpc.TryElsewhere(err):
		s.Servers.Report(id, err)
	}
	return reply, err
}

// attemptTimeout returns how long a read waits for the start of one server's response, and for each
// further part of that response. roundTrip is the round-trip time to that server, and matters only
// for a non-blocking stale read.
func (s *Store) attemptTimeout(o mvcc.ReadOptions, roundTrip time.Duration) time.Duration {
	limit := o.Wait + s.Hold + callGrace
	if timeout := time.Duration(s.timeout.Load()); timeout > 0 {
		limit = min(limit, o.Wait+timeout)
	}
	if o.Index == 0 && o.Mode == mvcc.Stale {
		limit = min(limit, max(s.Scale(staleReadTimeout), staleReadRoundTrips*roundTrip))
	}
	return limit
}
