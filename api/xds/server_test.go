package xds

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/memory"
)

func TestSharedChecksAreRefused(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
	served := make(chan error)
	server := New(Config{Logger: slog.New(slog.DiscardHandler), Settings: quietAgent{}, Metrics: quietAgent{},
		Budget: memory.NewAgentBudget(func() memory.Limit { return memory.None }),
	})
	go func() { served <- server.Serve(ctx, []net.Listener{l}) }()
	defer func() { stop(); <-served }()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).StreamAggregatedResources(metadata.AppendToOutgoingContext(ctx, check.SharedHeader, "1"))
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("got %v", err)
	}
}
