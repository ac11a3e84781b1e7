package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// Apply executes a command through any server. It is retried only if it certainly had no effect.
func (s *Store) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	if err := s.admitCommand(o, cmd); err != nil {
		return state.Result{}, err
	}
	if refusal := state.Prepare(cmd); refusal != nil {
		return refusal.Split()
	}
	defer s.Metrics.Command(cmd, time.Now())
	command, err := state.Encode(cmd, s.Clock.Now().UnixMilli(), o.Origin)
	if err != nil {
		return state.Result{}, err
	}
	if err := s.Versions.Admit(command); err != nil {
		return state.Result{}, err
	}
	var body []byte
	err = s.sendWrite(ctx, method.Command, func(ctx context.Context, id string) (err error) {
		body, err = s.Calls.Apply(ctx, id, &rpc.ApplyRequest{From: s.ID, Token: o.Token, Attempt: o.Attempt, Command: command})
		return err
	})
	if err != nil {
		return state.Result{}, err
	}
	s.noteAccepted(o.Token)
	result, err := state.DecodeResult(body)
	if err != nil {
		return result, err
	}
	return result.Split()
}

// Operate sends an encoded RPC that has side effects to any server, and returns the response. Like
// [Store.Apply], it retries only if the RPC certainly had no effect.
func (s *Store) Operate(ctx context.Context, token string, query []byte) ([]byte, error) {
	if err := s.admit(ctx, mvcc.ReadOptions{Token: token}); err != nil {
		return nil, err
	}
	var body []byte
	err := s.sendWrite(ctx, method.Change, func(ctx context.Context, id string) (err error) {
		body, err = s.CallFor(ctx, id, mvcc.WriteOptions{Token: token}, query)
		return err
	})
	return body, err
}

// sendWrite calls try for one server after another, until the write succeeds or the hold timeout
// passes. It moves on to the next server only if the previous attempt certainly had no effect.
func (s *Store) sendWrite(ctx context.Context, kind method.Kind, try func(ctx context.Context, id string) error) error {
	began := time.Now()
	err := method.Failover{
		Hold: s.holdTimeout, GiveUp: s.None,
		Servers: func() ([]string, error) {
			servers := s.Servers.List()
			if len(servers) > 1 && s.Servers.needsLeaderProbe(servers[0]) {
				return s.preferServerWithLeader(ctx, servers)
			}
			return servers, nil
		},
		Try: func(id string) (bool, error) {
			err := s.tryWrite(ctx, id, try)
			switch {
			case err == nil:
				return false, nil
			case !kind.Retry(err):
				if ctx.Err() == nil {
					s.noteUnknownOutcome(id, err)
				}
				return false, s.Uncertain(ctx, id, err)
			case ctx.Err() != nil:
				return false, ctx.Err()
			}
			if s.demote(id, err); time.Since(began) > s.holdTimeout() {
				return false, s.None(err) // the next server could take just as long
			}
			return true, err
		},
	}.Run(ctx)
	if err != nil && err == ctx.Err() {
		return &mvcc.Error{Code: mvcc.Timeout, Text: "the request was canceled before a server accepted it: nothing was changed"}
	}
	return err
}

// tryWrite makes one attempt to send a write to a server, within rpc_client_timeout.
func (s *Store) tryWrite(ctx context.Context, id string, try func(ctx context.Context, id string) error) (err error) {
	if timeout := time.Duration(s.timeout.Load()); timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	s.Servers.beginWrite(id)
	defer func() { s.Servers.endWrite(id, err == nil) }()
	return try(ctx, id)
}

// preferServerWithLeader probes all servers, and moves one that has a leader to the front of the
// list. It returns an error if no server has a leader or can be reached. Concurrent callers share
// one round of probes.
func (s *Store) preferServerWithLeader(ctx context.Context, servers []string) ([]string, error) {
	id, err := s.Servers.leaderProbe.Do(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.Index(servers, id)
	if i < 0 {
		return servers, nil
	}
	s.Servers.suspect(servers[:i])
	return slices.Concat(servers[i:i+1], servers[:i], servers[i+1:]), nil
}

// FindsLeader probes the other servers, and reports whether one of them has a leader. If so, later
// requests try that server first.
func (s *Store) FindsLeader(ctx context.Context) bool {
	servers := s.Servers.List()
	id, _ := s.Servers.leaderProbe.Do(ctx)
	i := slices.Index(servers, id)
	if i < 0 {
		return false
	}
	s.Servers.suspect(servers[:i])
	return true
}

// demote reports to the router that a server could not serve a write, so that other servers are
// tried first.
func (s *Store) demote(id string, err error) {
	s.Servers.Report(id, err)
	if rpc.Leaderless(err) {
		s.Servers.markWriteFailed()
	}
}

// noteUnknownOutcome records a write whose outcome is unknown, so that the next write first probes
// for a server that has a leader. The outcome is unknown if the server did not respond, or if the
// server got no response from its leader or from a quorum.
func (s *Store) noteUnknownOutcome(id string, err error) {
	known, isKnown := errors.AsType[*mvcc.Error](err)
	switch {
	case !isKnown:
		s.Servers.Failed(id)
		s.Servers.markWriteFailed()
	case known.Code == mvcc.Timeout:
		s.Servers.markWriteFailed()
	}
}

// hasLeader probes a server with a read that requires a leader.
func (s *Store) hasLeader(ctx context.Context, id string) error {
	query, err := state.EncodeQuery(&kv.Get{})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Scale(probeTimeout))
	defer cancel()
	q := rpc.QueryRequest{From: s.ID, Short: true, Options: mvcc.ReadOptions{Mode: mvcc.Default}, Query: query}
	err = s.Calls.Query(ctx, id, &q, func(rpc.Reply) error { return nil })
	if mvcc.CodeOf(err) == mvcc.Denied {
		// A denial also proves that there is a leader, because the server checks ACLs only after it
		// has consulted the leader.
		return nil
	}
	return err
}

// ApplyAt executes an encoded command on the leader. An error with code [mvcc.NoLeader] means that
// it certainly had no effect.
func (s *Store) ApplyAt(ctx context.Context, leader string, o mvcc.WriteOptions, command []byte) (state.Result, error) {
	body, err := s.Calls.Apply(ctx, leader, &rpc.ApplyRequest{From: s.ID, Token: o.Token, Forwarded: true, Attempt: o.Attempt, Command: command})
	if err == nil {
		return state.DecodeResult(body)
	}
	if rpc.Unsent(err) {
		return state.Result{}, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader: " + s.describeFailure(ctx, leader, err)}
	}
	return state.Result{}, s.Uncertain(ctx, leader, err)
}

// Committed returns the leader's commit index.
func (s *Store) Committed(ctx context.Context, leader string, confirmed bool) (uint64, error) {
	flag := byte(0)
	if confirmed {
		flag = 1
	}
	var body []byte
	r := rpc.QueryRequest{From: s.ID, Forwarded: true, Short: true, Query: method.Committed.Request([]byte{flag})}
	err := s.Calls.Query(ctx, leader, &r, func(got rpc.Reply) error {
		body = got.Body
		return nil
	})
	if err != nil {
		return 0, err
	}
	if len(body) != 8 {
		return 0, fmt.Errorf("server %s returned a commit index of %d bytes, want 8", leader, len(body))
	}
	return binary.BigEndian.Uint64(body), nil
}

// Call sends an encoded RPC that needs no ACL token to one server, without retries.
func (s *Store) Call(ctx context.Context, to string, query []byte) ([]byte, error) {
	return s.CallFor(ctx, to, mvcc.WriteOptions{}, query)
}

// CallFor is like [Store.Call], but passes on the token and the expiry of the caller in o.
func (s *Store) CallFor(ctx context.Context, to string, o mvcc.WriteOptions, query []byte) ([]byte, error) {
	var body []byte
	r := rpc.QueryRequest{From: s.ID, Token: o.Token, Forwarded: true, Expires: method.Expires(query), Attempt: o.Attempt, Query: query}
	err := s.Calls.Query(ctx, to, &r, func(got rpc.Reply) error {
		body = append(body, got.Body...)
		return nil
	})
	return body, err
}

// Uncertain returns the error of a write that was sent but got no response. An error from the
// server itself is returned unchanged.
func (s *Store) Uncertain(ctx context.Context, id string, err error) error {
	if known, ok := errors.AsType[*mvcc.Error](err); ok {
		return known
	}
	return &mvcc.Error{Code: mvcc.Timeout, Text: s.describeFailure(ctx, id, err) + ": the change " + mvcc.TextUncertain + ", so read it back before retrying"}
}

// UncertainCall is like [Store.Uncertain] for the error of [Store.CallFor]. It also reports an
// unknown outcome if the server was stopping, because a stopping server aborts calls that may already have
// taken effect.
func (s *Store) UncertainCall(ctx context.Context, id string, err error) error {
	switch {
	case err == nil, rpc.Unsent(err):
		return err
	case mvcc.CodeOf(err) == mvcc.ShuttingDown:
		err = fmt.Errorf("the server stopped: %s", err) // drop the error code, which would permit a retry
	}
	return s.Uncertain(ctx, id, err)
}

// describeFailure explains, for an error message, why a server's response did not arrive.
func (s *Store) describeFailure(ctx context.Context, id string, err error) string {
	server := "the server"
	if id != "" {
		server = "server " + s.Servers.Name(id)
	}
	silence, isSilent := errors.AsType[*rpc.Silence](err)
	switch {
	case isSilent:
		return fmt.Sprintf("%s has been unresponsive for %v", server, silence.For.Round(100*time.Millisecond))
	case ctx.Err() != nil && !errors.Is(context.Cause(ctx), rpc.ErrDeposed):
		return fmt.Sprintf("the request was canceled before %s responded", server)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("%s did not respond in time", server)
	case errors.Is(err, context.Canceled):
		return fmt.Sprintf("%s lost leadership or became unreachable before it responded", server)
	}
	return strings.ReplaceAll(err.Error(), "server "+strconv.Quote(id), server)
}
