package leader

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// world implements all dependencies of the leader tasks: a member list, a Raft configuration, and a
// state machine that applies commands immediately.
type world struct {
	t       *testing.T
	machine *state.Machine
	servers *servers
	self    catalog.Node                 // the leader's node at the start
	current atomic.Pointer[catalog.Node] // the leader's node, as the tasks see it

	alone, tooOld error // the results of the lone rule and of MayJoin

	// A test may replace these functions while no task runs. By default, the members that are alive
	// respond to pings, and all servers have the leader's state.
	reach       func(ctx context.Context, names []string) map[string]bool
	crashed     func(name string) bool
	listens     func(name string) bool
	isFar       func(m *gossip.Member) bool
	verify      func(m *gossip.Member) bool
	locate      func(m *gossip.Member, other netip.Addr) gossip.Location
	coordinates func() []catalog.Coordinate
	check       func() *state.CheckHash
	mismatch    func() *state.Mismatch
	hashAt      func(ctx context.Context, id string, index uint64) (mvcc.Hash, error)
	propose     func(ctx context.Context, cmd any) error

	mu       sync.Mutex // guards all following fields
	watchers []chan struct{}
	members  []gossip.Member
	index    uint64
	commands []any
	told     []string // the members that were told of their lost nodes
	fail     error    // what Apply returns, if it is not nil
	log      strings.Builder
}

// Write collects log output.
func (w *world) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(b)
}

// logged returns all log output so far.
func (w *world) logged() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

func (w *world) Members() []gossip.Member {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.members
}

func (w *world) Subscribe() (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := make(chan struct{}, 1)
	w.watchers = append(w.watchers, changed)
	return changed, func() {}
}

func (w *world) apply(ctx context.Context, cmd any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commands = append(w.commands, cmd)
	if w.fail != nil {
		return w.fail
	}
	data, err := state.Encode(cmd, time.Now().UnixMilli(), mvcc.Origin{})
	if err != nil {
		return err
	}
	w.index++
	result := w.machine.Apply(&raft.Log{Index: w.index, Term: 1, Type: raft.LogCommand, Data: data}).(state.Result)
	if result.Err != nil {
		return result.Err
	}
	return nil
}

// do applies a command as if a client had sent it, so that took does not return it.
func (w *world) do(cmd any) {
	w.t.Helper()
	if err := w.apply(context.Background(), cmd); err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commands = w.commands[:len(w.commands)-1]
}

// failWith makes every command fail from now on, or none if err is nil.
func (w *world) failWith(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fail = err
}

func (w *world) deps() Deps {
	w.current.Store(new(w.self))
	return Deps{
		Self: &w.current, Machine: w, Replica: w, Raft: w.servers, Removals: w.servers, Pool: w, Cluster: w, Inspector: w, Versions: w,
		LoneRule: w, Metrics: w, Logger: slog.New(slog.NewTextHandler(w, nil)),
		Autopilot: new(Autopilot), Sessions: new(Sessions), ZooKeeperSessions: new(deadline.Tracker[znode.SessionRef]),
		Etcd: Etcd{Leases: new(deadline.Tracker[etcd.Lease])},
	}
}

func (w *world) View() *state.View                 { return w.machine.View() }
func (w *world) Check() *state.CheckHash           { return w.check() }
func (w *world) Mismatch() *state.Mismatch         { return w.mismatch() }
func (w *world) Ceiling() int64                    { return 1 << 40 }
func (w *world) ServerAddress(id string) string    { return id + ":8300" }
func (w *world) Coordinates() []catalog.Coordinate { return w.coordinates() }
func (w *world) Crashed(name string) bool          { return w.crashed(name) }
func (w *world) IsFar(m *gossip.Member) bool       { return w.isFar(m) }
func (w *world) Listens(name string) bool          { return w.listens(name) }
func (w *world) Verify(m *gossip.Member) bool      { return w.verify(m) }
func (w *world) Pruned(id string) bool             { return w.servers.isPruned(id) }
func (w *world) MayPropose(int) bool               { return true }
func (w *world) MayJoin(string) error              { return w.tooOld }
func (w *world) Err() error                        { return w.alone }
func (w *world) Took(string, time.Time)            {}

func (w *world) ApplyOwn(ctx context.Context, _ mvcc.WriteOptions, cmd any) error {
	return w.propose(ctx, cmd)
}

func (w *world) Locate(m *gossip.Member, other netip.Addr) gossip.Location { return w.locate(m, other) }

func (w *world) Reach(ctx context.Context, names []string) map[string]bool {
	return w.reach(ctx, names)
}

func (w *world) HashAt(ctx context.Context, id string, index uint64) (mvcc.Hash, error) {
	return w.hashAt(ctx, id, index)
}

func (w *world) Stats(ctx context.Context, id string) (ServerStats, error) {
	return w.servers.ask(ctx, id)
}

func (w *world) MayAdd(ctx context.Context, id string) error { return w.servers.mayAdd(ctx, id) }

func (w *world) Admit(ctx context.Context, id, nonce string) error {
	return w.servers.admit(ctx, id, nonce)
}

func (w *world) ForceLeave(_ context.Context, name string, _ bool) error {
	return w.servers.change("force", name, func() { w.servers.forced = append(w.servers.forced, name) })
}

// Outdated returns an error for the members with the tag "outdated".
func (w *world) Outdated(id string) error {
	if slices.ContainsFunc(w.Members(), func(m gossip.Member) bool { return m.ID == id && m.Tags["outdated"] != "" }) {
		return errors.New("it is too old")
	}
	return nil
}

func (w *world) AnnounceForgotten(names []string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.told = append(w.told, names...)
	return nil
}

// took returns the commands that the leader has proposed since the previous call, except for the
// periodic state hashes.
func (w *world) took() []any {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.commands
	w.commands = nil
	return slices.DeleteFunc(c, func(cmd any) bool {
		_, isHash := cmd.(*state.CheckHash)
		return isHash
	})
}

func member(name, role string, status gossip.Status) gossip.Member {
	id := map[string]string{"s1": "00000000-0000-4000-8000-000000000001", "s2": "00000000-0000-4000-8000-000000000002", "c1": "00000000-0000-4000-8000-000000000003"}[name]
	return gossip.Member{
		Name: name, ID: id, Addr: netip.MustParseAddr("192.0.2." + name[1:]), Port: 8301, Status: status,
		Tags: map[string]string{"role": role, "port": "8300", "raft_vsn": "3", "build": "1.2.3:abcdef01"},
	}
}

// newWorld returns a world whose only member is the leader s1.
func newWorld(t *testing.T) *world {
	s1 := member("s1", gossip.RoleServer, gossip.Alive)
	w := &world{
		servers: &servers{voters: map[string]bool{s1.ID: true}, stats: map[string]ServerStats{s1.ID: {}}},
		t:       t, machine: state.NewMachine(), members: []gossip.Member{s1},
		self: catalog.Node{
			ID: s1.ID, Name: "s1", Address: "192.0.2.1",
			TaggedAddresses: map[string]string{"lan": "192.0.2.1", "wan": "198.51.100.1"}, Meta: map[string]string{"rack": "r1"},
		},
		crashed:     func(string) bool { return false },
		listens:     func(string) bool { return false },
		isFar:       func(*gossip.Member) bool { return false },
		verify:      func(*gossip.Member) bool { return true },
		locate:      func(*gossip.Member, netip.Addr) gossip.Location { return gossip.AtListedAddress },
		coordinates: func() []catalog.Coordinate { return nil },
	}
	w.check, w.mismatch, w.propose = w.machine.Check, w.machine.Mismatch, w.apply
	w.hashAt = func(context.Context, string, uint64) (mvcc.Hash, error) { return w.check().Hash, nil }
	w.reach = func(_ context.Context, names []string) map[string]bool {
		reached := map[string]bool{}
		for _, m := range w.Members() {
			reached[m.Name] = m.Status == gossip.Alive && slices.Contains(names, m.Name)
		}
		return reached
	}
	return w
}

// change replaces the members and lets the leader see it.
func (w *world) change(members ...gossip.Member) {
	w.mu.Lock()
	w.members = members
	for _, changed := range w.watchers {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	w.mu.Unlock()
	synctest.Wait()
}

func (w *world) node(name string) *catalog.NodeDetail {
	detail, _ := w.machine.View().Catalog.NodeServices(&catalog.NodeServices{Node: name}, nil)
	return detail
}

func (w *world) liveness(name string) *health.Check {
	checks, _ := w.machine.View().Health.NodeChecks(&health.NodeChecks{Node: name}, nil)
	for _, c := range checks {
		if c.ID == health.SerfHealth {
			return c
		}
	}
	return nil
}
