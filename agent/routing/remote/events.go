package remote

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// FireEvent asks a server of another datacenter to broadcast a user event in that datacenter.
func (r *Router) FireEvent(ctx context.Context, o mvcc.WriteOptions, e apitype.Event) (*apitype.Event, error) {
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
func ServeEvents(events apitype.Events, authorize func(ctx context.Context, token, name string) error) method.Handler {
	return func(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
		var e apitype.Event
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
		return method.SendJSON(send, fired)
	}
}
