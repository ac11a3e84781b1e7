package integration_test

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestUnauthenticatedConnectionIsLimitedInBytes(t *testing.T) {
	const secret = "11111111-1111-4111-8111-111111111111"
	ctx, a, anonymous := start(t, agenttest.Token(secret), agenttest.HCL(
		`acl { enabled = true, default_policy = "deny", tokens { initial_management = "`+secret+`" } }`))

	open := anonymous.watch(ctx, "a", 0)
	expect(t, anonymous.put(ctx, "a", 1<<20, 0), rpctypes.ErrGRPCUserEmpty)
	expect(t, anonymous.put(ctx, "a", 1<<20, 0), rpctypes.ErrGRPCUserEmpty)
	expectText(t, anonymous.put(ctx, "a", 1<<20, 0), codes.Unavailable, "")
	expectText(t, errOf(open.Recv()), codes.Unavailable, "")

	user := dial(t, a)
	user.watch(ctx, "a", 0)
	ctx = metadata.AppendToOutgoingContext(ctx, "token", must(user.Authenticate(ctx, &pb.AuthenticateRequest{Password: secret})).Token)
	for range 3 {
		expect(t, user.put(ctx, "a", 1<<20, 0), nil)
	}
}
