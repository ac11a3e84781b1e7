package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// leaderHandlers lists the commands for which the leader runs a handler, instead of appending them
// to the log unchanged.
var leaderHandlers = []leaderHandler{
	handle((*Store).renewSession),
	handle((*Store).reportShared),
	handle((*Store).joinShared),
	handle((*Store).registerShared),
	handle(proposeChange[shared.Maintain]),
	handle(proposeChange[shared.Move]),
	handle(proposeChange[state.RecordSync]),
	handle((*Store).storeSharedResults),
	handle((*Store).renewZooKeeperSessions),
	handle((*Store).renewEtcdLease),
	handle((*Store).describeEtcdLease),
	handle((*Store).bootstrapACL),
	handle((*Store).login),
	handle((*Store).stepMigration),
	handle((*Store).migrationHeartbeat),
	handle((*Store).describeReplication),
	handle(notSecondary[acl.SyncReplication]),
	handle(notSecondary[acl.ResetReplication]),
}

// leaderHandler executes authorized commands of one type on the leader. If run returns
// [consensus.ErrNotLeader], a client's request is retried at the next leader.
type leaderHandler struct {
	matches func(cmd any) bool
	run     func(*Store, context.Context, request) (state.Result, error)
}

func handle[C any](run func(*Store, context.Context, *C, request) (state.Result, error)) leaderHandler {
	return leaderHandler{
		matches: func(cmd any) bool {
			_, ok := cmd.(*C)
			return ok
		},
		run: func(s *Store, ctx context.Context, r request) (state.Result, error) {
			return run(s, ctx, r.cmd.(*C), r)
		},
	}
}

// execute passes a request to its handler, or to the log if it has none.
func (s *Store) execute(ctx context.Context, r request) (state.Result, error) {
	for _, h := range leaderHandlers {
		if h.matches(r.cmd) {
			return h.run(s, ctx, r)
		}
	}
	if scopes := state.ScopesOf(r.cmd); scopes != nil {
		return s.proposeInScopes(ctx, r, scopes)
	}
	if moves := s.drainMoves(r.cmd); moves != nil {
		return s.proposeRename(ctx, r, moves)
	}
	return s.propose(ctx, r)
}

// proposeCommand is propose for a command that a handler has created in place of the one in r.
func (s *Store) proposeCommand(ctx context.Context, cmd any, r request) (state.Result, error) {
	created, err := s.newRequest(mvcc.WriteOptions{Origin: r.origin}, cmd)
	if err != nil {
		return state.Result{}, err
	}
	created.ApplyOptions = r.ApplyOptions
	return s.propose(ctx, created)
}

// bootstrapACL creates the first management token. The reset index, which permits a repeated
// bootstrap, is read from the operator's file and never taken from the request.
//
// The request needs no token, so it enters the log only if a dry run succeeds. Otherwise anyone
// could grow the log.
func (s *Store) bootstrapACL(ctx context.Context, c *acl.Bootstrap, r request) (result state.Result, err error) {
	allowed := *c
	allowed.Reset = 0
	if s.Reset != nil {
		allowed.Reset, err = s.Reset.Index()
		if err != nil {
			return result, err
		}
	}
	s.awaitACL(ctx) // the new token needs the built-in management policy
	if result, changes := s.Machine.View().DryRun(&allowed); !changes {
		return result, nil
	}
	result, err = s.proposeCommand(ctx, &allowed, r)
	if err == nil && !result.Refused() && s.Reset != nil {
		s.Reset.Used()
	}
	return result, err
}

// login verifies a login's credential, and then appends a command that creates a token to the Raft
// log. The login itself is not logged, so that the credential is never stored.
func (s *Store) login(ctx context.Context, c *acl.Login, r request) (state.Result, error) {
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	create, err := s.Enforcer.Login(held, s.Machine.View(), c)
	if err != nil {
		return state.Result{}, err
	}
	return s.proposeCommand(ctx, create, r)
}
