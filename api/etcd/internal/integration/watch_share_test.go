package integration_test

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestWatchesOfOneTokenLeaveRoomForOthers(t *testing.T) {
	ctx, a, c := start(t, agenttest.Token(rootSecret), agenttest.HCL(`limits { memory_bytes = 268435456 }
		acl { enabled = true, default_policy = "allow", tokens { initial_management = "`+rootSecret+`" } }`))
	a.Put(t, "/v1/acl/token", `{"SecretID": "`+appSecret+`"}`)
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 1<<20)}}}
	watch := func(token string) (refusal string) {
		stream := must(c.Watch(metadata.AppendToOutgoingContext(ctx, "token", token)))
		expect(t, stream.Send(request), nil)
		return must(stream.Recv()).CancelReason
	}
	refusal := ""
	for n := 0; refusal == "" && n < 64; n++ {
		refusal = watch(appSecret)
	}
	if !strings.Contains(refusal, "too many etcd watches") {
		t.Errorf("the first token was refused with %q", refusal)
	}
	if refusal := watch(rootSecret); refusal != "" {
		t.Errorf("another token was refused: %s", refusal)
	}
}
