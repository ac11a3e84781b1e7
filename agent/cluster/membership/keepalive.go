package membership

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	// keepaliveInterval is how often Run checks which servers need a keepalive call, and reopens
	// broken calls.
	keepaliveInterval = time.Second
	// lostPause is the delay between the end of a keepalive call and the first check whether the
	// other agent has crashed. lostAgain is the delay from that check to the second one.
	lostPause = 20 * time.Millisecond
	lostAgain = 200 * time.Millisecond
)

// Keepalive lets servers notice at once when another agent crashes. Each server keeps an idle RPC
// open to every other server, and each client agent keeps one open to the server that it uses. That
// call breaks as soon as the process at either end exits, long before gossip would detect the
// failure.
//
// A client agent's call also carries the server's statements for package witness.
type Keepalive struct {
	Members *Members
	// Server is true on a server.
	Server bool
	// Servers lists the servers in order of preference, and Calls sends RPCs to them.
	Servers *forward.Router
	Calls   *rpc.Client
	// Closing is closed when this agent begins to stop.
	Closing <-chan struct{}
	// Renewed carries the signal from Renew to Run. It must have a capacity of one.
	Renewed chan struct{}
	// Witness is set on a client agent, and Responder on a server.
	Witness   *witness.Witness
	Responder *witness.Responder
}

// Renew makes Run close all keepalive calls and open new ones.
func (k *Keepalive) Renew() { loop.Wake(k.Renewed) }

// Serve serves another agent's keepalive call, and blocks until the call ends. It then checks
// whether that agent has crashed, unless this server is stopping.
func (k *Keepalive) Serve(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) (err error) {
	sendBody := func(reply []byte) error { return send(rpc.Reply{More: true, Body: reply}) }
	if len(body) == 0 {
		err = sendBody(nil)
	} else {
		err = k.Responder.Stream(ctx, body, k.Closing, sendBody)
	}
	if err != nil && ctx.Err() == nil {
		return err
	}
	select {
	case <-ctx.Done():
		k.connectionLost(r.From)
		return ctx.Err()
	case <-k.Closing:
		return &mvcc.Error{Code: mvcc.ShuttingDown, Text: "the server is stopping"}
	}
}

// Run keeps a call open to each server that must notice if this agent crashes, until ctx is
// canceled. On a server, a broken call also starts a crash check of the other server.
func (k *Keepalive) Run(ctx context.Context) error {
	changed, cancel := k.Members.Subscribe()
	defer cancel()
	open := map[string]*keptCall{}
	defer func() {
		for _, call := range open {
			call.end()
		}
	}()
	broken := make(chan *keptCall)
	look := time.NewTicker(keepaliveInterval)
	defer look.Stop()
	for {
		wanted := k.wanted()
		for id, call := range open {
			if !wanted[id] {
				call.end()
				delete(open, id)
			}
		}
		for id := range wanted {
			if open[id] != nil {
				continue
			}
			callCtx, end := context.WithCancel(ctx)
			call := &keptCall{id: id, end: end}
			open[id] = call
			go func() {
				k.holdCall(callCtx, id)
				select {
				case broken <- call:
				case <-ctx.Done():
				}
			}()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-look.C:
		case <-k.Renewed:
			for id, call := range open {
				call.end()
				delete(open, id)
			}
		case call := <-broken:
			if open[call.id] != call {
				continue // Run ended this call itself, and may have replaced it
			}
			call.end()
			delete(open, call.id)
			// Wait for the next tick or change of members before reopening the broken call.
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-look.C:
			}
		}
	}
}

// keptCall is one call that is kept open to a server.
type keptCall struct {
	id  string
	end context.CancelFunc
}

// wanted returns the IDs of the servers that need a keepalive call: all other servers on a server,
// and only the preferred server on a client agent.
func (k *Keepalive) wanted() map[string]bool {
	servers := k.Servers.List()
	if !k.Server && len(servers) > 1 {
		servers = servers[:1]
	}
	out := map[string]bool{}
	for _, id := range servers {
		out[id] = true
	}
	return out
}

// holdCall keeps a call open to one server until the call breaks or ctx is canceled.
func (k *Keepalive) holdCall(ctx context.Context, id string) {
	answered := false
	request, receive := []byte(nil), func([]byte) error { return nil }
	if k.Witness != nil {
		request, receive = k.Witness.Watch(ctx)
	}
	err := k.Calls.Query(ctx, id, &rpc.QueryRequest{From: k.Members.ID, Query: method.Keepalive.Request(request)}, func(r rpc.Reply) error {
		if !answered {
			answered = true
			k.Servers.Served(id)
		}
		return receive(r.Body)
	})
	if ctx.Err() != nil {
		return
	}
	if err != nil && k.Server {
		k.Servers.Failed(id)
	} else if err != nil {
		k.Servers.Report(id, err)
	}
	if answered && mvcc.CodeOf(err) != mvcc.ShuttingDown && k.Server {
		k.connectionLost(id)
	}
}

// connectionLost checks whether the agent with the node ID has crashed, after its keepalive call
// broke. The sockets of an exiting process close one after another, so its gossip port may still be
// open when the call ends. The check therefore starts after a short delay, and is repeated once.
func (k *Keepalive) connectionLost(id string) {
	for _, pause := range []time.Duration{lostPause, lostAgain} {
		select {
		case <-k.Closing:
			return
		case <-time.After(pause):
			k.Members.Probe(id)
		}
	}
}
