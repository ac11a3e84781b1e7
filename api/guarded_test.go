package api

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/session"
)

// guarded is a test agent with ACLs enabled. Its store is a real state machine, which authorizes
// requests with the stored tokens as a server does. The agent's local components are mocks.
type guarded struct {
	*mocks
	*state.Machine
	rights *enforce.Enforcer
	t      testing.TB
	index  uint64
	tokens fakeTokens
	http   *Handler
}

// root is the secret of the management token.
const root = "11111111-2222-4333-8444-555555555500"

// newGuarded returns a guarded agent on the node "n1". Its state has the services "web" and "db"
// with one check each, some keys, and the management token. Both services are also registered with
// the agent.
func newGuarded(t testing.TB) *guarded {
	g := &guarded{mocks: newMocks(), Machine: state.NewMachine(), t: t, tokens: fakeTokens{}}
	g.rights = enforce.New(enforce.Config{Datacenter: "dc1"})
	management := acl.ManagementToken("11111111-2222-4333-8444-000000000000", root, "Initial Management Token", 1)
	g.must(acl.NewInstall(1, &management))
	services := []*catalog.Service{{ID: "db-1", Name: "db", Node: "n1"}, {ID: "web-1", Name: "web", Node: "n1"}}
	checks := []*health.Check{{ID: "of-node", Node: "n1", Status: health.Passing}}
	for _, s := range services {
		check := &health.Check{ID: "of-" + s.Name, Node: "n1", ServiceID: s.ID, ServiceName: s.Name, Status: health.Passing}
		checks = append(checks, check)
		g.must(&health.Register{Node: catalog.Node{Name: "n1", Address: "10.0.0.1"}, Service: s, Checks: []health.Check{*check, *checks[0]}})
	}
	g.must(&catalog.SetCoordinates{Coordinates: []catalog.Coordinate{{Node: "n1", Height: 1e-5}}})
	for _, key := range []string{"app/a", "app/secret"} {
		g.must(&kv.Set{Key: key, Value: []byte("v")})
	}
	g.must(&session.Create{Session: session.Session{ID: someID, Name: "held", Node: "n1", Behavior: session.Release}})
	g.must(&kv.Write{Op: kv.TxnOp{Verb: kv.VerbLock, Key: "app/lock", Session: someID}})
	g.must(&prepared.Create{Query: prepared.Query{ID: someID, Name: "all-web", Service: prepared.Service{Service: "web"}}})
	g.must(&acl.SetPolicy{Create: true, Policy: acl.Policy{ID: someID, Name: "some"}})
	g.must(&acl.SetRole{Create: true, Role: acl.Role{ID: someID, Name: "some"}})
	g.must(&acl.SetToken{Create: true, Token: acl.Token{Accessor: someID, Secret: "some"}})
	g.local.services = func() []*catalog.Service { return services }
	g.local.checks = func() []*health.Check { return checks }
	g.agent.members = func() []apitype.Member { return []apitype.Member{{Name: "n1"}, {Name: "n2"}} }
	g.agent.membersWAN = func() []apitype.Member {
		return []apitype.Member{{Name: "n1.dc1", Tags: map[string]string{"dc": "dc1"}}}
	}
	g.config.ACLDefaultPolicy, g.config.ACLDownPolicy = "deny", "extend-cache"
	d := g.deps()
	d.Store, d.Access, d.Tokens, d.Operator = g, g, g.tokens, guardedOperator{&g.operator, g}
	h, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	g.http = h
	return g
}

// must applies a command without an ACL check, and fails the test if the command fails.
func (g *guarded) must(cmd any) {
	g.t.Helper()
	if result, err := g.commit(cmd); err != nil || result.Refused() {
		g.t.Fatalf("%T: %+v, %v", cmd, result, err)
	}
}

func (g *guarded) commit(cmd any) (health.Result, error) {
	if refusal := state.Prepare(cmd); refusal != nil {
		return refusal.Split()
	}
	entry, err := state.Encode(cmd, time.Now().UnixMilli(), mvcc.Origin{})
	if err != nil {
		return health.Result{}, err
	}
	g.index++
	result := g.Machine.Apply(&raft.Log{Index: g.index, Data: entry}).(state.Result)
	return result.Split()
}

// Apply authorizes and applies a client's command.
func (g *guarded) Apply(_ context.Context, o mvcc.WriteOptions, cmd any) (health.Result, error) {
	if refusal := g.rights.Write(g.View(), o.Token, cmd); refusal != nil {
		return refusal.Split()
	}
	if _, ok := cmd.(*migration.Heartbeat); ok {
		return state.ResultWith(new(g.View().Migration.Status())), nil
	}
	if _, ok := cmd.(*acl.ResetReplication); ok {
		return health.Result{}, nil // as in the primary datacenter
	}
	if renewal, ok := cmd.(*session.Renew); ok { // carried out by the leader, without the log
		s, _ := g.View().Sessions.Session(&session.Query{ID: renewal.ID}, nil)
		if s == nil {
			return health.Result{}, &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("Session id '%s' not found", renewal.ID)}
		}
		return health.Result{OK: true, Session: s}, nil
	}
	return g.commit(cmd)
}

// Read evaluates a client's query, and applies the ACLs of the client's token.
func (g *guarded) Read(_ context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	v := g.View()
	answer, err := v.Query(q, nil)
	if err != nil {
		return nil, mvcc.Meta{}, err
	}
	cut, err := g.rights.Read(v, o.Token, q)
	meta := mvcc.Meta{Index: answer.Index, KnownLeader: true}
	if err != nil || cut == nil {
		return answer.Value, meta, err
	}
	meta.Epoch = g.index
	shown, removed := cut(answer.Value)
	meta.Filtered = removed
	return shown, meta, nil
}

// guardedOperator stores the Autopilot configuration in the state machine, as a real agent does.
type guardedOperator struct {
	*mockOperator
	store *guarded
}

func (o guardedOperator) AutopilotConfig(ctx context.Context, r mvcc.ReadOptions) (apitype.AutopilotConfig, error) {
	_, _, err := o.store.Read(ctx, r, &state.Autopilot{})
	return apitype.AutopilotConfig{}, err
}

func (o guardedOperator) SetAutopilot(ctx context.Context, w mvcc.WriteOptions, _ apitype.AutopilotConfig, _ *uint64) (bool, error) {
	done, err := o.store.Apply(ctx, w, &state.SetAutopilot{})
	return done.OK, err
}

func (o guardedOperator) Usage(ctx context.Context, r mvcc.ReadOptions, _ bool) (map[string]apitype.Usage, mvcc.Meta, error) {
	_, meta, err := o.store.Read(ctx, r, &state.Usage{})
	return nil, meta, err
}

// Authorizer resolves a token from the state machine, as a server does.
func (g *guarded) Authorizer(_ context.Context, token string) (*acl.Authorizer, error) {
	return g.View().ACL.Authorizer(acl.Secret(token), time.Now().UnixNano(), g.rights.Scope)
}

// AuthorizerOf resolves the token with the given accessor ID.
func (g *guarded) AuthorizerOf(ctx context.Context, _, accessor string) (*acl.Authorizer, error) {
	t, _ := g.View().ACL.Token(&acl.TokenQuery{Accessor: accessor}, nil)
	if t == nil {
		return nil, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	}
	return g.Authorizer(ctx, string(t.Secret))
}

// fakeTokens are the agent's own tokens by kind.
type fakeTokens map[string]string

func (f fakeTokens) Default() string { return f["default"] }
func (f fakeTokens) Set(kind, secret string) error {
	if kind != "default" {
		return &mvcc.Error{Code: mvcc.Unknown, Text: "Token is unknown"}
	}
	f[kind] = secret
	return nil
}

// grant creates a token with some rules and returns its secret.
func (g *guarded) grant(rules ...acl.Rule) string {
	g.t.Helper()
	id := uuid.NewV4().String()
	g.must(&acl.SetPolicy{Create: true, Policy: acl.Policy{ID: id, Name: "p" + id, Rules: acl.Format(rules)}})
	g.must(&acl.SetToken{Create: true, Token: acl.Token{Accessor: id, Secret: acl.Secret(id), Grants: acl.Grants{Policies: []acl.Link{{ID: id}}}}})
	return id
}

// ask sends a request, written as "METHOD target", with a token.
func (g *guarded) ask(token, request, body string) *httptest.ResponseRecorder {
	g.t.Helper()
	if token == "" {
		return do(g.t, g.http, request, body)
	}
	return do(g.t, g.http, request, body, "X-Consul-Token", token)
}

// ok sends a request with the management token, fails the test unless the status is 200, and
// returns the body.
func (g *guarded) ok(request, body string) string {
	g.t.Helper()
	w := g.ask(root, request, body)
	if w.Code != 200 {
		g.t.Fatalf("%s %s: %d %s", request, body, w.Code, w.Body)
	}
	return strings.TrimSpace(w.Body.String())
}
