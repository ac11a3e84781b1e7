package remote

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/mvcc"
)

// datacenter tracks the servers of another datacenter and whether they respond.
type datacenter struct {
	name   string
	client Client
	logger *slog.Logger
	tasks  *sync.WaitGroup
	ctx    context.Context // canceled when the datacenter is removed
	stop   context.CancelCauseFunc

	mu sync.Mutex
	// servers lists the datacenter's servers in a random order that does not change. Each local
	// server has its own order, which spreads their requests over the remote servers.
	servers []*server
	silent  int   // ticks since the last reply
	failure error // error of the last probe, or nil
	// up is canceled when the datacenter becomes unreachable, with the error for callers as its
	// cause. It is replaced when the datacenter responds again.
	up      context.Context
	setDown context.CancelCauseFunc
}

// server is a server of another datacenter.
type server struct {
	id, address string
	inFlight    atomic.Int64
	stop        context.CancelFunc

	// The following fields are guarded by datacenter.mu.
	status status
	rtt    time.Duration
	probed time.Time // start of the pending probe, or zero
}

// status is the result of a server's last probe. Servers with lower values are preferred.
type status int

const (
	healthy status = iota
	unprobed
	leaderless
	failing
)

// overdue returns how long a reply from the server may take before it counts as late.
func (s *server) overdue() time.Duration { return 2*s.rtt + overdueMargin }

func newDatacenter(name string, c *Config, tasks *sync.WaitGroup) *datacenter {
	d := &datacenter{name: name, logger: c.Logger, tasks: tasks}
	d.client = c.Connector.Connect(name, d)
	d.ctx, d.stop = context.WithCancelCause(context.Background())
	d.up, d.setDown = context.WithCancelCause(d.ctx)
	tasks.Go(func() {
		defer d.client.Close()
		for backoff.Sleep(d.ctx, tick) {
			d.countSilence()
		}
		if context.Cause(d.ctx) == errNoPath {
			d.logger.Info("datacenter has left the WAN pool", "datacenter", d.name, incident.WAN.Ends(d.name))
		}
	})
	return d
}

// setServers starts probing new servers and disconnects from those that are gone.
func (d *datacenter) setServers(members []wan.Server) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.servers = slices.DeleteFunc(d.servers, func(s *server) bool {
		gone := !slices.ContainsFunc(members, func(m wan.Server) bool { return m.ID == s.id && m.Address == s.address })
		if gone {
			s.stop()
		}
		return gone
	})
	for _, m := range members {
		if slices.ContainsFunc(d.servers, func(s *server) bool { return s.id == m.ID }) {
			continue
		}
		ctx, stop := context.WithCancel(d.ctx)
		s := &server{id: m.ID, address: m.Address, stop: stop, status: unprobed}
		d.servers = slices.Insert(d.servers, rand.N(len(d.servers)+1), s)
		d.tasks.Go(func() { d.monitor(ctx, s) })
	}
}

// Resolve implements [rpc.Resolver].
func (d *datacenter) Resolve(id string) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.servers {
		if s.id == id {
			return s.address, nil
		}
	}
	return "", fmt.Errorf("server %s is not a WAN member", id)
}

// monitor probes a server until it is removed.
func (d *datacenter) monitor(ctx context.Context, s *server) {
	for {
		pause := probeInterval
		if d.probe(ctx, s) != nil {
			pause = tick
		}
		if !backoff.Sleep(ctx, pause) {
			break
		}
	}
	// Keep the connection for a while, so that a server that is leaving can finish the writes in
	// progress.
	backoff.Sleep(d.ctx, silentLimit)
	if _, err := d.Resolve(s.id); err != nil {
		d.client.Forget(s.id)
	}
}

func (d *datacenter) probe(ctx context.Context, s *server) error {
	ctx, cancel := context.WithTimeout(ctx, silentLimit)
	defer cancel()
	d.mu.Lock()
	s.probed = time.Now()
	d.mu.Unlock()

	// The field Short makes the RPC client close the connection if the server stays silent. The
	// blocking queries on that connection then move to another server.
	q := rpc.QueryRequest{Options: mvcc.ReadOptions{Datacenter: d.name}, Short: true, Query: method.Probe.Request()}
	var got response
	err := d.client.Query(ctx, s.id, &q, got.receive)

	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err != nil:
		s.status = failing
	case got.Meta.KnownLeader:
		s.status, s.rtt = healthy, time.Since(s.probed)
	default:
		s.status = leaderless
	}
	s.probed, d.failure = time.Time{}, err
	if answered(err) {
		d.silent = 0
		if d.up.Err() != nil && d.ctx.Err() == nil {
			d.up, d.setDown = context.WithCancelCause(d.ctx)
			d.logger.Info("datacenter is reachable again", "datacenter", d.name, incident.WAN.Ends(d.name))
		}
	}
	return err
}

// heardFrom records that a part of a response has arrived. On a slow link, the replies to probes
// wait behind a large response, and the datacenter would otherwise appear to be unreachable.
func (d *datacenter) heardFrom() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.silent = 0
}

func (d *datacenter) countSilence() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.silent++
	if d.silent != silentTicks {
		return
	}
	cause := d.failure
	if cause == nil || transient(cause) {
		cause = fmt.Errorf("no response for at least %v", silentLimit)
	}
	d.setDown(unreachable(d.name, cause))
	d.logger.Warn("datacenter is unreachable", "datacenter", d.name, "error", cause, incident.WAN.Begins(d.name))
}

// candidate is a server with its status at the start of a request.
type candidate struct {
	server  *server
	status  status
	overdue time.Duration
}

// candidates returns the datacenter's servers, best first. If only is not empty, it returns only
// the server with that ID.
func (d *datacenter) candidates(only string) []candidate {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := make([]candidate, 0, len(d.servers))
	for _, s := range d.servers {
		c := candidate{s, s.status, s.overdue()}
		if !s.probed.IsZero() && time.Since(s.probed) > c.overdue {
			c.status = failing
		}
		if only == "" || s.id == only {
			list = append(list, c)
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int { return cmp.Compare(a.status, b.status) })
	return list
}
