package membership

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

const (
	// keepaliveInterval is between two looks at which servers a call is kept open to.
	keepaliveInterval = time.Second
	// lostPause is between the end of a call that another agent kept open and the
	// first look whether its process is gone, and lostAgain from that to another.
	lostPause = 20 * time.Millisecond
	lostAgain = 200 * time.Millisecond
)

// Keepalive has agents notice at once that another has died. Every server keeps a call open
// to each other server, and a client agent to the one that it asks. The call breaks when
// the process at its other end dies, which gossip would find out later.
type Keepalive struct {
	Members *Members
	// Server is true on a server.
	Server bool
	// Servers chooses the servers that this agent asks, and Calls asks them.
	Servers *forward.Router
	Calls   *rpc.Client
	// Closing is closed when this agent begins to stop.
	Closing <-chan struct{}
	// Renewed has room for one message, which Renew sends to Run.
	Renewed chan struct{}
}

// Renew has the calls made anew that are kept open.
func (k *Keepalive) Renew() {
	select {
	case k.Renewed <- struct{}{}:
	default: // Run has not taken the last message yet
	}
}

// Answer holds such a call open for another agent. If the call ends and the agent
// did not leave, its process may be gone.
func (k *Keepalive) Answer(ctx context.Context, r *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	if err := send(rpc.Reply{More: true}); err != nil {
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

// Run keeps a call open to each server that has to notice when this agent dies, and
// looks after a server whose call breaks.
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
				continue // it was ended here, and there may be another one by now
			}
			call.end()
			delete(open, call.id)
			// What broke is tried again at the next look, or when members change.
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

// wanted are the servers whose calls this agent keeps open.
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

// holdCall keeps one call open until it breaks or ctx ends.
func (k *Keepalive) holdCall(ctx context.Context, id string) {
	answered := false
	err := k.Calls.Query(ctx, id, &rpc.QueryRequest{From: k.Members.ID, Query: method.Keepalive.Request()}, func(rpc.Reply) error {
		answered = true
		k.Servers.Served(id)
		return nil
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

// connectionLost looks after the agent whose call broke. The sockets of a process that
// dies are closed one after the other, so its gossip port may still be open when
// its call ends: that is looked at a little later, and once more if it was.
func (k *Keepalive) connectionLost(id string) {
	for _, pause := range []time.Duration{lostPause, lostAgain} {
		timer := time.NewTimer(pause)
		select {
		case <-k.Closing:
			timer.Stop()
			return
		case <-timer.C:
			k.Members.Probe(id)
		}
	}
}
