package secondary

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/incident/incidenttest"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
)

const roundTrip = 80 * time.Millisecond

func id(n int) string { return fmt.Sprintf("%08d-2222-4333-8444-000000000000", n) }

// server is a state machine with ACL enforcement, but without Raft.
type server struct {
	machine *state.Machine
	rights  *enforce.Enforcer
	router  *Router // nil in the primary
	mu      sync.Mutex
	index   uint64
}

func newServer(datacenter string, cluster byte) *server {
	s := &server{machine: state.NewMachine(), rights: enforce.New(enforce.Config{Datacenter: datacenter, Caches: cachetest.Pool()})}
	s.log(&state.Begin{Cluster: state.ClusterID{cluster}})
	return s
}

// install creates the built-in objects and a management token.
func (s *server) install(accessor int, secret acl.Secret) *server {
	s.log(acl.NewInstall(0, new(acl.ManagementToken(id(accessor), secret, "", 0))))
	return s
}

// grant creates the global token id(n) with a policy of its own.
func (s *server) grant(n int, secret acl.Secret, rules string, datacenters ...string) {
	s.log(&acl.SetPolicy{Create: true, Policy: acl.Policy{ID: id(n), Name: fmt.Sprint(n), Rules: rules, Datacenters: datacenters}})
	s.log(&acl.SetToken{Create: true, Token: acl.Token{Accessor: id(n), Secret: secret, Grants: acl.Grants{Policies: []acl.Link{{ID: id(n)}}}}})
}

func (s *server) log(cmd any) state.Result {
	entry, err := state.Encode(cmd, time.Now().UnixMilli(), mvcc.Origin{})
	if err != nil {
		panic(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	return s.machine.Apply(&raft.Log{Index: s.index, Data: entry}).(state.Result)
}

func (s *server) View(context.Context, mvcc.ReadOptions) (*state.View, mvcc.Meta, error) {
	return s.machine.View(), mvcc.Meta{}, nil
}

func (s *server) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	if s.router != nil {
		if result := s.router.Apply(ctx, o, cmd); result != nil {
			return result.Split()
		}
	}
	if refusal := s.rights.Write(s.machine.View(), o.Token, cmd); refusal != nil {
		return refusal.Split()
	}
	return new(s.log(cmd)).Split()
}

// pair is a secondary datacenter with a simulated link to its primary.
type pair struct {
	t       *testing.T
	local   *server
	primary atomic.Pointer[server] // nil while it is down
	silent  atomic.Bool
	token   atomic.Value
	exports atomic.Int32
	faults  incidenttest.Faults
}

// withPair runs a test in virtual time. The primary has the tokens "root" and "app".
func withPair(t *testing.T, test func(p *pair, primary *server)) {
	synctest.Test(t, func(t *testing.T) {
		p, primary := &pair{t: t, local: newServer("dc2", 2)}, newServer("dc1", 1).install(100, "root")
		primary.grant(1, "app", `key "k" { policy = "read" }`, "dc2")
		p.primary.Store(primary)
		p.token.Store("root")
		test(p, primary)
	})
}

// start starts the secondary with empty caches, and returns a function that stops it.
func (p *pair) start(tokens bool, downPolicy string) context.CancelFunc {
	ctx, stop := context.WithCancel(p.t.Context())
	s := p.local
	s.rights = enforce.New(s.rights.Config)
	c := &Config{
		Scope: s.rights.Scope, Primary: "dc1", ReplicateTokens: tokens, DownPolicy: downPolicy, TokenTTL: 30 * time.Second,
		Tokens: p, Remote: p, Local: s, Leader: leader{s}, Machine: s.machine, Enforcer: s.rights, Caches: s.rights.Caches, Logger: slog.New(&p.faults),
	}
	s.router = &Router{Config: c, Replicator: NewReplicator(c), Resolver: NewResolver(ctx, c)}
	s.rights.Primary = s.router.Resolver
	go s.router.Replicator.Run(ctx)
	go s.rights.Run(ctx, s.machine.View)
	settle()
	return func() { stop(); synctest.Wait() }
}

// leader applies commands without checking ACLs.
type leader struct{ *server }

func (l leader) Apply(_ context.Context, cmd any) error {
	_, err := new(l.log(cmd)).Split()
	return err
}

func (p *pair) Replication() string { return p.token.Load().(string) }

func settle() { time.Sleep(3 * time.Second) }

func (p *pair) reach(ctx context.Context) (*server, error) {
	for first := true; first || p.silent.Load(); first = false {
		select {
		case <-time.After(roundTrip):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if s := p.primary.Load(); s != nil {
		return s, nil
	}
	return nil, &mvcc.Error{Code: mvcc.Unreachable, Text: "connection refused"}
}

func (p *pair) Apply(ctx context.Context, o mvcc.WriteOptions, cmd any) (state.Result, error) {
	s, err := p.reach(ctx)
	if err != nil {
		return state.Result{}, err
	}
	return s.Apply(ctx, o, cmd)
}

func (p *pair) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if _, ok := q.(*acl.ExportQuery); ok {
		p.exports.Add(1)
	}
	for began := time.Now(); ; {
		s, err := p.reach(ctx)
		if err != nil {
			return nil, mvcc.Meta{}, err
		}
		v := s.machine.View()
		if v.ACL.Index(nil) <= o.Index && time.Since(began) < o.Wait {
			continue
		}
		filter, err := s.rights.Read(v, o.Token, q)
		if err != nil {
			return nil, mvcc.Meta{}, err
		}
		a, err := v.Query(q, nil)
		if filter != nil {
			a.Value, _ = filter(a.Value)
		}
		return a.Value, mvcc.Meta{Index: a.Index}, err
	}
}

// replacePrimary takes the primary down, and then starts s in its place.
func (p *pair) replacePrimary(s *server) {
	p.primary.Store(nil)
	settle()
	p.primary.Store(s)
	settle()
}

// expect fails unless err contains want, or is nil if want is empty.
func (p *pair) expect(err error, want string) {
	p.t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		p.t.Errorf("got the error %v, want %q", err, want)
	}
}

// use authorizes a read of the key "k" in the secondary.
func (p *pair) use(token, want string) {
	p.t.Helper()
	a, err := p.local.rights.Authorizer(p.local.machine.View(), token)
	if err == nil {
		err = a.Check(acl.Key, "k", acl.Read)
	}
	p.expect(err, want)
}

func (p *pair) write(token string, cmd any, want string) {
	p.t.Helper()
	_, err := p.local.Apply(p.t.Context(), mvcc.WriteOptions{Token: token}, cmd)
	p.expect(err, want)
}

func (p *pair) status(running bool, healthy float64, message string) {
	p.t.Helper()
	r := p.local.router.Replicator
	if s := r.describe(); s.Running != running || r.Healthy() != healthy || !strings.Contains(s.LastErrorMessage, message) {
		p.t.Errorf("got %+v and the gauge %v, want %v, %v and %q", s, r.Healthy(), running, healthy, message)
	}
}

// createManager returns the command that creates a management token.
func createManager(n int, secret acl.Secret, local bool) *acl.SetToken {
	c := &acl.SetToken{Create: true, Token: acl.ManagementToken(id(n), secret, "", 0)}
	c.Token.Local = local
	return c
}
