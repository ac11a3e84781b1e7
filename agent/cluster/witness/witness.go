package witness

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Pool is the part of a client agent's gossip pool that a [Witness] uses.
type Pool interface {
	Self() gossip.Member
	Members() []gossip.Member
	Servers() []gossip.Member
	Live() int
	Join(ctx context.Context, addresses []string) (int, error)
	// The Witness calls Exclude and Readmit under its lock, so that the pool never excludes a server
	// that the Witness has forgotten. They must not call the Witness, or wait for the network.
	Exclude(id string, at netip.AddrPort)
	Readmit(at netip.AddrPort)
}

// Outside sends an RPC to a server at an RPC address, on a new connection; see membership.Outside.
type Outside interface {
	Call(ctx context.Context, id, address string, query []byte) ([]byte, error)
}

// Agent is the client agent to which a [Witness] belongs.
type Agent interface {
	// Disconnect is called when the agent begins to refuse a server, and must close the agent's RPC
	// connections to that server.
	Disconnect(id string)
	// JoinList returns the gossip addresses to which retry_join leads. It may call a cloud's API.
	JoinList(ctx context.Context) []netip.AddrPort
	// Moved is called after the agent has accepted servers that do not continue its memory.
	Moved()
}

// Config holds the dependencies of a [Witness].
type Config struct {
	// Path is the file for the memory. If it is empty, the memory is not saved.
	Path string
	// Datacenter is the agent's datacenter. A saved memory of another datacenter is ignored.
	Datacenter string
	Pool       Pool
	Outside    Outside
	Agent      Agent
	// JoinInterval is how long the result of [Agent.JoinList] is reused.
	JoinInterval time.Duration
	Clock        wallclock.Clock
	Logger       *slog.Logger
}

// Witness holds a client agent's memory of its cluster, and decides which servers the agent uses.
type Witness struct {
	Config
	saveSoon, askSoon chan struct{}

	// lookupLock guards joinList and lookedUp. It is a channel because it is held during a lookup.
	lookupLock chan struct{}
	joinList   []netip.AddrPort
	lookedUp   time.Time

	mu        sync.Mutex
	memory    memory
	unsaved   bool
	savedWait time.Duration // the file's value of [record.Waited]
	refusals  refusals
	joins     int // the number of calls of [Witness.Join] in progress
}

// Open reads the agent's memory. The caller must then call [Witness.Run].
func Open(c Config) *Witness {
	saved := readFile[record](c.Path)
	if saved.Datacenter != "" && saved.Datacenter != c.Datacenter {
		saved = record{}
	}
	return &Witness{
		Config: c, memory: saved.memory, savedWait: saved.Waited,
		refusals: refusals{servers: map[Server]*refused{}, latest: time.Now(), inherited: min(max(saved.Waited, 0), maxRefusal)},
		saveSoon: make(chan struct{}, 1), askSoon: make(chan struct{}, 1), lookupLock: make(chan struct{}, 1),
	}
}

// Run saves the memory, and keeps asking the refused servers, until ctx is done.
func (w *Witness) Run(ctx context.Context) error {
	saved := make(chan struct{})
	go func() {
		defer close(saved)
		w.keepSaved(ctx)
	}()
	w.keepAsking(ctx)
	select {
	case <-saved:
	case <-time.After(saveTimeout): // the disk hangs
	}
	return nil
}

// MayAdopt reports whether the agent may take the given cluster ID as its own.
func (w *Witness) MayAdopt(cluster string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.memory.Cluster == "" || w.memory.Cluster == cluster
}

// Watch returns the body of a keepalive request, and a function for the body of each reply. Call
// it just before each keepalive call. If the function returns an error, the caller must end the
// call, because a server says only once that it lacks the agent's data.
func (w *Witness) Watch(ctx context.Context) (request []byte, receive func(reply []byte) error) {
	sent := time.Now()
	return encode(w.request()), func(reply []byte) error {
		if string(reply) == acknowledgment {
			return nil
		}
		return w.receive(ctx, reply, sent)
	}
}

func (w *Witness) request() Request {
	name := w.Pool.Self().Name
	w.mu.Lock()
	defer w.mu.Unlock()
	return Request{Agent: name, Cluster: w.memory.Cluster, Position: w.memory.Position}
}

func encode(message any) []byte {
	body, _ := json.Marshal(message) // the messages hold only strings, numbers and addresses
	return body
}

// callFunc sends an RPC to one server, and returns the response.
type callFunc = func(ctx context.Context, query []byte) ([]byte, error)

// compare asks a server for a statement. It returns nil if the agent may use that server.
func (w *Witness) compare(ctx context.Context, r Request, call callFunc) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	sent := time.Now()
	reply, err := call(limited, method.Witness.Request(encode(r)))
	if err != nil {
		return err
	}
	return w.receive(ctx, reply, sent)
}

// errNoLeader is the result of a comparison with a server that has no leader.
var errNoLeader = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}

// receive handles a server's reply to a request that the agent sent at the given time. It returns
// nil if the agent may use that server.
func (w *Witness) receive(ctx context.Context, reply []byte, sent time.Time) error {
	s := &received{latest: w.Clock.Now().Round(0)}
	if err := json.Unmarshal(reply, &s.Statement); err != nil {
		return fmt.Errorf("cannot decode a server's statement about its cluster: %w", err)
	}
	s.earliest = s.latest.Add(-max(time.Since(sent)-s.Elapsed, 0))

	w.mu.Lock()
	m := w.memory
	w.mu.Unlock()
	reason := m.judge(s, surroundings{w.Pool.Members, func() []netip.AddrPort { return w.lookUpJoinList(ctx) }})
	if err := ctx.Err(); err != nil {
		return err // the join list may be incomplete
	}
	if reason != "" {
		if err := w.refuse(s.Server, reason); err != nil {
			return err
		}
		w.Logger.Error("the former servers have not returned, so this agent now uses a server that lacks their latest data",
			"server", s.Server.Gossip, "reason", reason.clause(), "waited", maxRefusal, incident.DataReplaced.Attr())
	}
	w.accept(s)
	return nil
}

// lookUpJoinList returns the result of [Agent.JoinList]. The result is invalid if ctx is done.
func (w *Witness) lookUpJoinList(ctx context.Context) []netip.AddrPort {
	select {
	case w.lookupLock <- struct{}{}:
		defer func() { <-w.lookupLock }()
	case <-ctx.Done():
		return nil
	}
	if w.lookedUp.IsZero() || time.Since(w.lookedUp) >= w.JoinInterval {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if found := w.Agent.JoinList(limited); ctx.Err() == nil {
			w.joinList, w.lookedUp = found, time.Now()
		}
	}
	return w.joinList
}

// accept adds a statement to the memory, and ends the wait for the former servers.
func (w *Witness) accept(s *received) {
	w.mu.Lock()
	moved := !w.memory.continues(s)
	w.setMemory(w.memory.with(s))
	wasRefusing := w.refusals.stop()
	w.mu.Unlock()
	if wasRefusing {
		loop.Wake(w.saveSoon) // the saved wait would shorten the next refusal after a crash
	}
	if wasRefusing && !moved {
		w.Logger.Info("a server with this agent's latest data has responded", "server", s.Server.Gossip)
	}
	if moved {
		w.readmitAll()
		w.Agent.Moved()
	}
}

// forget makes the agent accept any servers.
func (w *Witness) forget() {
	w.mu.Lock()
	remembered := w.memory.Cluster != ""
	if remembered {
		w.setMemory(memory{})
		w.refusals.stop()
	}
	w.mu.Unlock()
	if remembered {
		w.readmitAll()
		w.Agent.Moved()
	}
}

// setMemory replaces the memory, and arranges for it to be saved. The caller must hold w.mu.
func (w *Witness) setMemory(m memory) {
	if m.mustSaveSoon(&w.memory) {
		loop.Wake(w.saveSoon)
	}
	w.memory, w.unsaved = m, true
}

// Join calls join, which performs an operator's join at this agent. If the agent has no server that
// it uses, a successful join makes it accept whichever servers it finds.
func (w *Witness) Join(join func() error) error {
	_, refusing := w.Refusal()
	if !refusing && slices.ContainsFunc(w.Pool.Servers(), func(m gossip.Member) bool { return m.Status == gossip.Alive }) {
		return join()
	}
	w.mu.Lock()
	w.joins++
	for server := range w.refusals.servers { // the next refusal excludes them again if the join fails
		w.Pool.Readmit(server.Gossip)
	}
	w.mu.Unlock()
	err := join()
	if err == nil {
		w.forget()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.joins--
	return err
}
