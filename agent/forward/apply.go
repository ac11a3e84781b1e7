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

	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Apply has any server carry out a command. A command that may have been carried out is
// not tried again.
func (s *Store) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	if err := s.admit(o.Datacenter); err != nil {
		return state.Result{}, err
	}
	if refusal := state.Prepare(cmd); refusal != nil {
		return refusal.Split()
	}
	defer s.Measure(cmd, time.Now())
	command, err := state.Encode(cmd, s.Now().UnixMilli(), o.Origin)
	if err != nil {
		return state.Result{}, err
	}
	if s.Admit != nil {
		if err := s.Admit(command); err != nil {
			return state.Result{}, err
		}
	}
	var body []byte
	err = s.change(ctx, func(ctx context.Context, id string) (undone bool, err error) {
		body, err = s.Calls.Apply(ctx, id, &rpc.ApplyRequest{From: s.ID, Token: o.Token, Command: command})
		return rpc.Unsent(err) || rpc.Undone(err), err
	})
	if err != nil {
		return state.Result{}, err
	}
	result, err := state.DecodeResult(body)
	if err != nil {
		return result, err
	}
	return result.Split()
}

// Operate has any server do something that changes who leads or takes part. It is not
// tried again either if it may have been done.
func (s *Store) Operate(ctx context.Context, query []byte) ([]byte, error) {
	if err := s.admit(""); err != nil {
		return nil, err
	}
	var body []byte
	err := s.change(ctx, func(ctx context.Context, id string) (undone bool, err error) {
		body, err = s.Call(ctx, id, query)
		return rpc.Unsent(err) || rpc.Leaderless(err), err
	})
	return body, err
}

// change tries something at one server after the other, for as long as it was certainly
// not done.
func (s *Store) change(ctx context.Context, try func(ctx context.Context, id string) (undone bool, err error)) error {
	began := time.Now()
	var last error
	for {
		servers := s.Servers.List()
		if len(servers) > 1 && s.Servers.doubtful(servers[0]) {
			servers, last = s.ledFirst(ctx, servers)
		}
		for _, id := range servers {
			undone, err := s.tryChange(ctx, id, try)
			switch {
			case err == nil:
				return nil
			case undone && ctx.Err() != nil:
				return endedBefore()
			case !undone:
				if ctx.Err() == nil {
					s.doubt(id, err)
				}
				return s.Uncertain(ctx, id, err)
			}
			s.putBehind(id, err)
			last = err
			if time.Since(began) > s.limit() {
				return s.None(last) // the next request goes to another server
			}
		}
		if time.Since(began) > s.limit() {
			return s.None(last)
		}
		if backOff(ctx, began) != nil {
			return endedBefore()
		}
	}
}

// tryChange tries something at one server, within the time that a server has.
func (s *Store) tryChange(ctx context.Context, id string, try func(ctx context.Context, id string) (bool, error)) (undone bool, err error) {
	if timeout := time.Duration(s.timeout.Load()); timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	s.Servers.beginChange(id)
	defer func() { s.Servers.endChange(id, err == nil) }()
	return try(ctx, id)
}

// ledFirst returns servers with one first that has a leader; none of them, and why, if
// those that answer have none. All who want to know share one question.
func (s *Store) ledFirst(ctx context.Context, servers []string) ([]string, error) {
	id, err := s.Servers.led.Do(ctx)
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

// putBehind puts a server behind the others because it did not do what it was asked for.
func (s *Store) putBehind(id string, err error) {
	s.Servers.Failed(id)
	if rpc.Leaderless(err) {
		s.Servers.setLeaderless(id)
		s.Servers.setDoubt()
	}
}

// doubt notes that nobody knows what came of a change: the server did not answer, or had
// no answer of its leader or of the other voters.
func (s *Store) doubt(id string, err error) {
	var known *mvcc.Error
	switch {
	case !errors.As(err, &known):
		s.Servers.Failed(id)
		s.Servers.setDoubt()
	case known.Code == mvcc.Timeout:
		s.Servers.setDoubt()
	}
}

// hasLeader asks a server for something that it cannot answer without a leader, and
// returns why it could not.
func (s *Store) hasLeader(ctx context.Context, id string) error {
	query, err := state.EncodeQuery(&kv.Get{})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(probeLimit))
	defer cancel()
	q := rpc.QueryRequest{From: s.ID, Short: true, Options: mvcc.ReadOptions{Mode: mvcc.Default}, Query: query}
	err = s.Calls.Query(ctx, id, &q, func(rpc.Reply) error { return nil })
	if mvcc.CodeOf(err) == mvcc.Denied {
		return nil // ACLs are checked only after the leader has confirmed the view
	}
	return err
}

// ApplyAt has the leader carry out a command that another agent or this server encoded.
// An error of code [mvcc.NoLeader] says that it was certainly not carried out.
func (s *Store) ApplyAt(ctx context.Context, leader, token string, command []byte) (state.Result, error) {
	body, err := s.Calls.Apply(ctx, leader, &rpc.ApplyRequest{From: s.ID, Token: token, Forwarded: true, Command: command})
	if err == nil {
		return state.DecodeResult(body)
	}
	if rpc.Unsent(err) {
		return state.Result{}, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader: " + s.why(ctx, leader, err)}
	}
	return state.Result{}, s.Uncertain(ctx, leader, err)
}

// committedCall is the first byte of the question to a leader for how far its log is
// committed. The number crosses the wire: see package peer.
const committedCall byte = 0xE0

// Committed asks the leader how far its log is committed.
func (s *Store) Committed(ctx context.Context, leader string, confirmed bool) (uint64, error) {
	flag := byte(0)
	if confirmed {
		flag = 1
	}
	var body []byte
	r := rpc.QueryRequest{From: s.ID, Forwarded: true, Short: true, Query: []byte{committedCall, flag}}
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

// Call asks one server for something that is no question about the state.
func (s *Store) Call(ctx context.Context, to string, query []byte) ([]byte, error) {
	var body []byte
	err := s.Calls.Query(ctx, to, &rpc.QueryRequest{From: s.ID, Token: mvcc.TokenOf(ctx), Forwarded: true, Query: query}, func(got rpc.Reply) error {
		body = append(body, got.Body...)
		return nil
	})
	return body, err
}

// Uncertain is the error of a change that was sent to a server, and whose answer did not
// come. What the server itself said stays as it is.
func (s *Store) Uncertain(ctx context.Context, id string, err error) error {
	var known *mvcc.Error
	if errors.As(err, &known) {
		return known
	}
	return &mvcc.Error{Code: mvcc.Timeout, Text: s.why(ctx, id, err) + ": the change may still take effect, so read it back before retrying"}
}

// UncertainCall is Uncertain for a change that went by [Store.Call]: a server that stops ends
// the calls under way, so that it is shutting down says nothing of what was done.
func (s *Store) UncertainCall(ctx context.Context, id string, err error) error {
	switch {
	case err == nil, rpc.Unsent(err):
		return err
	case mvcc.CodeOf(err) == mvcc.ShuttingDown:
		err = fmt.Errorf("the server stopped: %s", err) // the kind of its error says too little
	}
	return s.Uncertain(ctx, id, err)
}

// why says in words why an answer of a server did not come.
func (s *Store) why(ctx context.Context, id string, err error) string {
	server := "the server"
	if id != "" {
		server = "server " + s.Servers.Name(id)
	}
	var silence *rpc.Silence
	switch {
	case errors.As(err, &silence):
		return fmt.Sprintf("%s has been unresponsive for %v", server, silence.For.Round(100*time.Millisecond))
	case ctx.Err() != nil:
		return fmt.Sprintf("the request was canceled before %s responded", server)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("%s did not respond in time", server)
	case errors.Is(err, context.Canceled):
		return fmt.Sprintf("%s lost leadership or became unreachable before it responded", server)
	}
	return strings.ReplaceAll(err.Error(), "server "+strconv.Quote(id), server)
}

// endedBefore is the error of a request whose client is gone, or whose agent stops,
// before anything was done.
func endedBefore() error {
	return &mvcc.Error{Code: mvcc.Timeout, Text: "the request was canceled before a server accepted it: nothing was changed"}
}
