package remote

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/forward/forwardtest"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/kv"
)

const transferTime = 5 * requestTimeout

// The response fills the link, so that no reply to a probe arrives meanwhile.
func TestResponseThatKeepsArrivingIsNotAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g := newFake(t)
		w.serve = func(ctx context.Context, q *rpc.QueryRequest) any {
			w.set("dc2", errSilent)
			for i := transferTime / time.Second; i > 0 && backoff.Sleep(ctx, time.Second); i-- {
				q.Progress()
			}
			return &kv.Entry{}
		}
		began := time.Now()
		if err := send(t.Context(), g.Router, read); err != nil || time.Since(began) < transferTime {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestGatewayEndsAReadWithoutResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, g := newFake(t)
		w.serve = func(ctx context.Context, _ *rpc.QueryRequest) any {
			<-ctx.Done()
			return &kv.Entry{}
		}
		began := time.Now()
		if err := send(t.Context(), g.Router, read); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != requestTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

// A client agent receives nothing until its local server has the whole response.
func TestClientAgentWaitsForItsRelayingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newFake(t)
		w.serve = func(ctx context.Context, _ *rpc.QueryRequest) any {
			backoff.Sleep(ctx, transferTime)
			return &kv.Entry{}
		}
		if err := send(t.Context(), Through(forwardtest.New(forward.Config{Datacenter: "dc1", Pool: lanPool{}, Calls: w})), read); err != nil {
			t.Error(err)
		}
	})
}
