package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	// cloneInterval is how often an agent that may be a clone asks a server for its original.
	cloneInterval = 2 * time.Second
	cloneTimeout  = 5 * time.Second
)

// ClonePool is the part of the gossip pool that a [CloneCheck] uses.
type ClonePool interface {
	Process() gossip.Process
	ListedElsewhere() bool
	LeadsHere(netip.AddrPort) bool
	FindOriginal(gossip.Process) netip.AddrPort
}

// CloneCheck keeps the clone of a client agent from overwriting its original's node in the catalog.
//
// The gossip pool rejects a clone only if the clone itself can reach its original. A firewall
// between the two hosts prevents that, and so does an original that is frozen while it is copied.
// An agent that the pool lists at another address therefore also asks a server to ping that address.
type CloneCheck struct {
	Pool ClonePool
	// Servers sends an RPC to any server; see route.Router. It is nil on a server.
	Servers interface {
		Call(ctx context.Context, o mvcc.ReadOptions, m method.Method, body []byte) ([]byte, error)
	}
	// Cluster asks agents to run an anti-entropy sync.
	Cluster interface{ AnnounceForgotten(names []string) error }
	Logger  *slog.Logger

	// original is the latest response of a server. It is nil before the first response, and points
	// to the zero value if the server has found no original.
	original atomic.Pointer[netip.AddrPort]
}

// originalRequest is the request of the RPC FindOriginal.
type originalRequest struct {
	gossip.Process
	// Suspended is set if the agent already knows that it is a clone.
	Suspended bool
}

// Err returns an error if a server reaches another agent with this agent's name. This agent must
// not write to the catalog then.
func (c *CloneCheck) Err(ctx context.Context) error {
	if c.Servers == nil || !c.Pool.ListedElsewhere() {
		return nil
	}
	if c.original.Load() == nil {
		c.ask(ctx)
	}
	if at := c.original.Load(); at != nil && at.IsValid() {
		return incident.SameID.Mark(fmt.Errorf("another agent with the name %q is running at %s; give this agent its own node name and node ID", c.Pool.Process().Name, at))
	}
	return nil
}

func (c *CloneCheck) isSuspended() bool {
	at := c.original.Load()
	return at != nil && at.IsValid()
}

// ask updates c.original. If no server responds, the previous result stays valid.
func (c *CloneCheck) ask(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cloneTimeout)
	defer cancel()
	request, _ := json.Marshal(originalRequest{c.Pool.Process(), c.isSuspended()}) // strings and numbers always encode
	reply, err := c.Servers.Call(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, method.FindOriginal, request)
	var at netip.AddrPort
	if err == nil {
		err = json.Unmarshal(reply, &at)
	}
	if err != nil {
		c.Logger.Debug("cannot ask a server whether this agent is a clone", "error", err)
		c.original.CompareAndSwap(nil, new(netip.AddrPort)) // do not delay each write
		return
	}
	if at.IsValid() && c.Pool.LeadsHere(at) {
		at = netip.AddrPort{}
	}
	c.original.Store(&at)
}

// Run repeats the check while the pool lists this client agent at another address, until ctx is
// done. It calls resumed when the original has disappeared.
func (c *CloneCheck) Run(ctx context.Context, resumed func()) error {
	for backoff.Sleep(ctx, cloneInterval) {
		wasSuspended := c.isSuspended()
		if c.Pool.ListedElsewhere() {
			c.ask(ctx)
		} else {
			c.original.Store(nil)
		}
		if wasSuspended && !c.isSuspended() {
			resumed()
		}
	}
	return nil
}

// Serve serves the RPC FindOriginal. When it first finds an agent's original, it makes that
// original sync, because the clone may have written to the catalog while the original was frozen.
func (c *CloneCheck) Serve(_ context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	var r originalRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "cannot decode the request for an agent's original: " + err.Error()}
	}
	at := c.Pool.FindOriginal(r.Process)
	if at.IsValid() && !r.Suspended {
		if err := c.Cluster.AnnounceForgotten([]string{r.Name}); err != nil {
			return err
		}
	}
	reply, _ := json.Marshal(at) // an address always encodes
	return send(rpc.Reply{Body: reply})
}
