package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/rpc"
)

// CallSelf sends a request to this server's own server port, and passes on its replies.
func (a *Agent) CallSelf(ctx context.Context, request []byte, each func(rpc.Reply) error) error {
	return a.rpcClient.Query(ctx, a.NodeID(), &rpc.QueryRequest{From: a.NodeID(), Query: request}, each)
}
