package remote

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/kv/mvcc"
)

// FireEvent asks a server of another datacenter to broadcast a user event in that datacenter.
func (r *Router) FireEvent(ctx context.Context, o mvcc.WriteOptions, e api.Event) (*api.Event, error) {
	body, err := json.Marshal(e)
	if err != nil {
		return nil, err
	}
	body, err = r.Call(ctx, mvcc.ReadOptions{Datacenter: o.Datacenter, Token: o.Token}, method.FireEvent, "", body)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, &e); err != nil {
		return nil, fmt.Errorf("cannot decode the event from datacenter %s: %w", o.Datacenter, err)
	}
	return &e, nil
}

// ServeEvents returns the RPC handler that broadcasts a user event on behalf of another
// datacenter's [Router.FireEvent].
func ServeEvents(events api.Events, authorize func(ctx context.Context, token, name string) error) peer.Call {
	return func(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
		var e api.Event
		if err := json.Unmarshal(body, &e); err != nil {
			return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the event: " + err.Error()}
		}
		if err := authorize(ctx, r.Token, e.Name); err != nil {
			return err
		}
		fired, err := events.Fire(e)
		if err != nil {
			return err
		}
		return peer.SendJSON(send, fired)
	}
}
