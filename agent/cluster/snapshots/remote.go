package snapshots

import (
	"context"
	"io"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// restoreRemote uploads a snapshot to the leader of another datacenter, which restores it.
func (a *Manager) restoreRemote(ctx context.Context, dc string, r io.Reader, options request) (response []byte, err error) {
	o := mvcc.ReadOptions{Datacenter: dc, Token: options.token}
	// This first call only checks that the caller may restore snapshots, so that an unauthorized
	// caller's snapshot never uses disk space.
	if _, err := a.Remote.Call(ctx, o, method.RestoreTarget, "", nil); err != nil {
		return nil, err
	}
	file, err := a.spool(r)
	if err != nil {
		return nil, err
	}
	defer file.drop()
	leader, err := a.Remote.Call(ctx, o, method.RestoreTarget, "", nil)
	if err != nil {
		return nil, err
	}
	call := func(ctx context.Context, m method.Method, body []byte) (err error) {
		response, err = a.Remote.Call(ctx, o, m, string(leader), body)
		return err
	}
	name := newUploadID()
	if err := sendUpload(ctx, call, string(leader), name, file); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	err = requestRestore(ctx, call, name, options)
	return response, err
}

// answerLeader serves [method.RestoreTarget], which is a restore RPC without an upload ID. It
// returns the leader's node ID if the caller may restore snapshots.
func (a *Manager) answerLeader(ctx context.Context, token string, send func(rpc.Reply) error) error {
	if _, _, err := a.Replica.View(ctx, mvcc.ReadOptions{}); err != nil { // a follower may not have applied a new token yet
		return err
	}
	if err := a.Replica.MayReplace(token); err != nil {
		return err
	}
	id, err := a.leader(ctx)
	if err != nil {
		return err
	}
	return send(rpc.Reply{Body: []byte(id)})
}
