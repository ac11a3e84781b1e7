package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// do sends a request across the WAN. It fails as soon as the datacenter is unreachable.
func (d *datacenter) do(ctx context.Context, r request, each func(rpc.Reply) error) error {
	d.mu.Lock()
	up := d.up
	d.mu.Unlock()
	if up.Err() != nil {
		return context.Cause(up)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(up, cancel)()

	send := d.retry
	if r.kind == method.Read && r.options.Wait == 0 {
		send = d.hedge
	}
	err := send(ctx, r, each)
	switch {
	case up.Err() == nil:
	case mvcc.CodeOf(err) == mvcc.Timeout && (r.kind == method.Command || r.kind == method.Change):
		return &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf("%v: %s", context.Cause(up), textUncertain)}
	case !answered(err):
		return context.Cause(up)
	}
	return err
}

// hedge sends a read to the best server, and also to a second server if the reply is overdue. A
// dead host causes no error, so the read would otherwise wait until it times out.
func (d *datacenter) hedge(ctx context.Context, r request, each func(rpc.Reply) error) error {
	servers := d.candidates(r.server)
	if len(servers) < 2 {
		return d.retry(ctx, r, each)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.hedge = new(rpc.Hedge)
	won := make(chan rpc.Reply, 1)
	timer := time.AfterFunc(servers[0].overdue, func() {
		var second response
		if _, err := d.attempt(ctx, servers[1].server, r, second.receive); err == nil {
			won <- second.Reply
			cancel()
		}
	})
	defer timer.Stop()
	var first response
	if err := d.retry(ctx, r, first.receive); err != nil {
		select {
		case first.Reply = <-won:
		default:
			return err
		}
	}
	return each(first.Reply)
}

// retry tries the servers in turn. It repeats the round as long as some server may be only briefly
// unavailable. It fails at once if all servers refuse the connection.
func (d *datacenter) retry(ctx context.Context, r request, each func(rpc.Reply) error) error {
	for rounds := 0; ; rounds++ {
		began := time.Now()
		again, err := d.round(ctx, r, each)
		if time.Since(began) > silentLimit {
			rounds = 0 // the round was a long blocking query; reset the count
		}
		if !again || rounds > silentTicks {
			return err
		}
		attempt.EndGrace(ctx)
		if rounds > 0 && !backoff.Sleep(ctx, tick) {
			return ctx.Err()
		}
	}
}

var errNoServer = errors.New("the server is not a WAN member")

// round tries each server of the datacenter at most once, and reports whether trying them again
// could succeed.
func (d *datacenter) round(ctx context.Context, r request, each func(rpc.Reply) error) (again bool, err error) {
	var noLeader error
	failure := errNoServer
	for _, c := range d.candidates(r.server) {
		if noLeader != nil && !d.isHealthy(c.server) {
			// Another server has reported that the datacenter has no leader, and this server's last
			// probe did not show one either. Skip it, because it would probably delay the request
			// for another rpc_hold_timeout.
			continue
		}
		retry, err := d.attempt(ctx, c.server, r, each)
		switch {
		case !retry:
			return false, err
		case ctx.Err() != nil:
			return false, ctx.Err()
		case rpc.Leaderless(err):
			noLeader = err
		default:
			failure, again = err, again || transient(err)
		}
	}
	switch {
	case noLeader != nil:
		return false, noLeader
	case mvcc.CodeOf(failure) == mvcc.RetryElsewhere:
		return false, failure
	}
	return again, unreachable(d.name, failure)
}

func (d *datacenter) isHealthy(s *server) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return s.status == healthy
}

func (d *datacenter) attempt(ctx context.Context, s *server, r request, each func(rpc.Reply) error) (retry bool, err error) {
	defer s.inFlight.Add(-1)
	if s.inFlight.Add(1) > maxInFlight {
		return true, &mvcc.Error{Code: mvcc.RetryElsewhere, Text: fmt.Sprintf(
			"too many concurrent requests for datacenter %s: the limit is %d per remote server", d.name, maxInFlight)}
	}
	return r.attempt(ctx, d.client, s.id, each)
}

// transient reports whether the server may still be running despite the error, so that a later
// retry could succeed.
func transient(err error) bool {
	_, silent := errors.AsType[*rpc.Silence](err)
	return silent || rpc.Lost(err) || mvcc.CodeOf(err) == mvcc.ShuttingDown ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}
