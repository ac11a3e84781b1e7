package bridges

import (
	"context"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// server is a state machine with a bridge named "b" on the path /s.
type server struct {
	*state.Machine
	t      testing.TB
	rights *enforce.Enforcer
	broken atomic.Bool // fails the bridge's writes
	full   atomic.Bool // the servers are at their memory limit

	mu    sync.Mutex
	index uint64
}

func newServer(t testing.TB, format bridge.Format) *server {
	s := &server{Machine: state.NewMachine(), t: t}
	s.must(&bridge.Set{Definition: bridge.Definition{Name: "b", Format: format, Path: "/s", Token: "token"}})
	return s
}

func (s *server) apply(cmd any) (state.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if refusal := state.Prepare(cmd); refusal != nil {
		return refusal.Split()
	}
	state.StampQuota(cmd, state.Quotas{Etcd: 1 << 30, ZooKeeper: 1 << 30})
	entry, err := state.Encode(cmd, 1, mvcc.Origin{})
	if err != nil {
		return state.Result{}, err
	}
	s.index++
	result := s.Apply(&raft.Log{Index: s.index, Data: entry}).(state.Result)
	return result.Split()
}

func (s *server) must(commands ...any) {
	s.t.Helper()
	for _, cmd := range commands {
		if result, err := s.apply(cmd); err != nil || result.Refused() {
			s.t.Fatalf("%T: %v, %+v", cmd, err, result.Txn)
		}
	}
}

// lead runs the bridges until the test ends or stop is called.
func (s *server) lead() (stop func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	go Run(ctx, s.config())
	return stop
}

func (s *server) config() Config {
	return Config{Machine: s.Machine, Replica: s, Enforcer: s.rights, Logger: slog.New(slog.DiscardHandler)}
}

func (s *server) ApplyOwn(_ context.Context, _ mvcc.WriteOptions, cmd any) error {
	if s.broken.Load() {
		return errors.New("disk full")
	}
	_, err := s.apply(cmd)
	return err
}

func (s *server) DiscoveryFull() error {
	if s.full.Load() {
		return errors.New("full")
	}
	return nil
}

// expect checks the instances and parts of the status after one second.
func (s *server) expect(instances string, status ...string) {
	s.t.Helper()
	time.Sleep(time.Second)
	synctest.Wait()
	s.check(instances, status...)
}

func (s *server) check(instances string, status ...string) {
	s.t.Helper()
	if err := s.compare(instances, status...); err != nil {
		s.t.Fatal(err)
	}
}

func (s *server) compare(instances string, status ...string) error {
	var got []string
	all, _ := s.View().Catalog.Instances(&catalog.Instances{}, nil)
	for _, in := range all {
		got = append(got, fmt.Sprint(in.Service.Name, ":", in.Service.Port))
	}
	slices.Sort(got)
	info, _ := s.View().Bridges.List(s.View().Catalog, &bridge.List{}, nil)
	text := fmt.Sprintf("%+v", info)
	if strings.Join(got, " ") != instances || strings.Contains(text, "unlisted") || slices.ContainsFunc(status, func(part string) bool { return !strings.Contains(text, part) }) {
		return fmt.Errorf("got instances %q and %s, want %q and %q", got, text, instances, status)
	}
	return nil
}

func put(key string, port int, lease int64) *etcd.Write {
	return &etcd.Write{Op: etcd.Op{Put: &etcd.Put{Key: key, Value: fmt.Appendf(nil, `{"Addr":"10.0.0.1:%d"}`, port), Lease: lease}}}
}

// The bridge registers an instance again if a client removes it just after its registration. In
// that case, the instance is in neither of the two catalog versions that the next pass compares.
func TestInstanceRemovedJustAfterItsRegistrationReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, bridge.GRPC)
		s.lead()
		s.expect("")
		s.must(put("/s/a/1", 1, 0))
		synctest.Wait()
		all, _ := s.View().Catalog.Instances(&catalog.Instances{}, nil)
		s.must(&catalog.Deregister{Node: all[0].Node.Name, ServiceID: all[0].Service.ID})
		s.expect("a:1")
	})
}

func TestFollowsEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, bridge.GRPC)
		stop := s.lead()
		s.expect("")
		s.must(&etcd.Grant{ID: 7, TTL: 60}, put("/s/a_b/1", 1, 7), put("/s/bad/1", 0, 0), put("/sibling/a/1", 9, 0))
		s.expect("a-b:1", "/s/bad/1", "SkippedCount:1", "Instances:1")
		s.must(put("/s/A.B/1", 2, 0), put("/s/a_b/1", 3, 7))
		s.expect("a-b:3", `"A.B" collides with "a_b"`)

		before := s.View()
		stop()
		s.lead()
		if time.Sleep(3 * resyncInterval); s.View() != before {
			t.Error("an unchanged bridge wrote to the log under a new leader")
		}

		s.broken.Store(true)
		s.must(&etcd.Revoke{ID: 7})
		s.expect("a-b:3")
		s.broken.Store(false)
		s.expect("", `"A.B" collides with "a_b"`) // a_b may only be restarting
		s.must(put("/s/a_b/2", 4, 0))
		s.expect("a-b:4")
		s.must(&etcd.Write{Op: etcd.Op{Delete: &etcd.Delete{Span: etcd.Span{Key: "/s/a_b/2"}}}})
		s.expect("")
		time.Sleep(holdTime + resyncInterval)
		s.expect("a-b:2", "SkippedCount:1")

		s.must(&catalog.Deregister{Node: "bridge-b"})
		s.expect("a-b:2")
		s.must(&health.Register{Node: catalog.Node{Name: "bridge-b"}, SkipNodeUpdate: true, Service: &catalog.Service{Name: "foreign"}})
		s.expect("a-b:2")
		s.must(&bridge.Set{Definition: bridge.Definition{Name: "b", Format: bridge.GRPC}})
		s.expect("s-a-b:2 sibling-a:9")

		s.must(put("/s/late/1", 4, 0), &bridge.Delete{Name: "b"})
		if s.expect("", "[]"); s.View().Catalog.CountNodes() != 0 || Metrics(s.View()) != nil {
			t.Error("the deleted bridge left its node or metrics")
		}
	})
}

func TestFollowsZooKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, session := newServer(t, bridge.Curator), znode.SessionRef{ID: 1, Epoch: 1}
		s.lead()
		write := func(verb znode.Verb, path string, port int, acl znode.ACL) {
			op := znode.Op{Verb: verb, Path: path, ACL: acl, Version: -1, Ephemeral: port > 0}
			if port > 0 {
				op.Data = []byte(curator(fmt.Sprint(`"port":`, port)))
			}
			s.must(&znode.Write{Batches: []znode.Batch{{Session: session, Caller: znode.Caller{Management: true}, Requests: []znode.Request{{op}}}}})
		}
		private := znode.ACL{{Perms: znode.PermAll, Scheme: "digest", ID: "a:b"}}
		s.must(&znode.Connect{})
		s.expect("")
		write(znode.Create, "/s", 0, nil)
		write(znode.Create, "/s/web", 0, nil)
		write(znode.Create, "/s/web/1", 1, nil)
		write(znode.Create, "/s/web/2", 2, private)
		write(znode.Create, "/s/db", 0, private)
		write(znode.Create, "/s/db/unlisted", 3, nil)
		s.expect("web:1", "/s/web/2", "/s/db", "world:anyone")
		write(znode.SetData, "/s/web/1", 4, nil)
		s.expect("web:4")
		write(znode.SetACL, "/s/db", 0, nil)
		s.expect("db:3 web:4")
		s.must(&znode.Expire{Sessions: []znode.SessionRef{session}})
		s.expect("", "SkippedCount:0")
	})
}

func TestPrivateZnodes(t *testing.T) {
	const id = "11111111-2222-4333-8444-000000000001"
	hash := sha1.Sum([]byte("muster:token"))
	own := znode.Identity{Scheme: "digest", ID: "muster:" + base64.StdEncoding.EncodeToString(hash[:])}
	for policy, want := range map[string]string{id: "web:1", acl.GlobalManagement: "web:1 web:2 web:3"} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(t, bridge.Curator)
			s.rights = enforce.New(enforce.Config{})
			s.must(acl.NewInstall(0, nil), &znode.Connect{},
				&acl.SetPolicy{Create: true, Policy: acl.Policy{ID: id, Name: "p", Rules: `znode_prefix "/s" { policy = "read" } service "web" { policy = "write" }`}},
				&acl.SetToken{Create: true, Token: acl.Token{Accessor: id, Secret: "token", Grants: acl.Grants{Policies: []acl.Link{{ID: policy}}}}})
			go s.rights.Run(t.Context(), s.View)
			s.lead()
			write := func(verb znode.Verb, path string, port int, grant znode.Grant) {
				op := znode.Op{Verb: verb, Path: path, ACL: znode.ACL{grant}, Version: -1, Data: []byte(curator(fmt.Sprint(`"port":`, port)))}
				s.must(&znode.Write{Batches: []znode.Batch{{Session: znode.SessionRef{ID: 1, Epoch: 1}, Caller: znode.Caller{Management: true}, Requests: []znode.Request{{op}}}}})
			}
			readable, foreign := znode.Grant{Perms: znode.PermRead, Identity: own}, znode.Grant{Perms: znode.PermAll, Scheme: "digest", ID: "a:b"}
			write(znode.Create, "/s", 0, readable)
			write(znode.Create, "/s/web", 0, readable)
			write(znode.Create, "/s/web/1", 1, readable)
			write(znode.Create, "/s/web/2", 2, foreign)
			s.expect("", `repeat "muster bridge set"`) // the definition is as release 0.8 stored it

			s.must(&bridge.Set{Definition: s.View().Bridges.Get("b", nil).WithZooKeeperIdentity()})
			time.Sleep(time.Second)
			write(znode.Create, "/s/web/3", 3, znode.Grant{Perms: znode.PermWrite, Identity: own})
			s.expect(want)
			if write(znode.SetACL, "/s/web", 0, foreign); policy == id {
				s.expect("", "nor the bridge's token")
			}
		})
	}
}

func TestDubboIDSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, bridge.Dubbo)
		s.must(&znode.Connect{})
		s.lead()
		write := func(verb znode.Verb, path string) map[string]int {
			op := znode.Op{Verb: verb, Path: path, Version: -1}
			s.must(&znode.Write{Batches: []znode.Batch{{Session: znode.SessionRef{ID: 1, Epoch: 1}, Requests: []znode.Request{{op}}}}})
			time.Sleep(time.Second)
			synctest.Wait()
			weights := map[string]int{}
			all, _ := s.View().Catalog.Instances(&catalog.Instances{}, nil)
			for _, in := range all {
				weights[in.Service.ID] = in.Service.Weights.Passing
			}
			return weights
		}
		for _, path := range []string{"/s", "/s/a", "/s/a/providers"} {
			write(znode.Create, path)
		}
		path := func(query string) string { return "/s/a/providers/" + url.QueryEscape("dubbo://h:1/a?"+query) }
		id := slices.Collect(maps.Keys(write(znode.Create, path("pid=5"))))[0]
		for _, step := range []struct {
			verb              znode.Verb
			query             string
			weight, instances int
		}{
			{znode.Create, "pid=1&weight=2", 2, 1},
			{znode.Create, "pid=9&weight=3", 3, 1},
			{znode.Delete, "pid=5", 3, 1},
			{znode.Create, "group=x", 3, 2},
			{znode.Create, "version=x", 3, 3},
		} {
			if got := write(step.verb, path(step.query)); got[id] != step.weight || len(got) != step.instances {
				t.Errorf("%+v: got weights %v; the first ID was %q", step, got, id)
			}
		}
	})
}

func TestToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "11111111-2222-4333-8444-000000000001"
		s := newServer(t, bridge.GRPC)
		s.rights = enforce.New(enforce.Config{})
		policy := func(service string) acl.Policy {
			return acl.Policy{ID: id, Name: "p", Rules: `etcd_key_prefix "/s/w" { policy = "read" } service "` + service + `" { policy = "write" }`}
		}
		token := &acl.SetToken{Create: true, Token: acl.Token{Accessor: id, Secret: "token", Grants: acl.Grants{Policies: []acl.Link{{ID: id}}}}}
		s.must(acl.NewInstall(0, nil), &acl.SetPolicy{Create: true, Policy: policy("web")}, token)
		s.must(put("/s/web/1", 1, 0), put("/s/www/1", 2, 0), put("/s/unlisted/1", 3, 0))
		go s.rights.Run(t.Context(), s.View)
		s.lead()
		s.expect("web:1", `service:write on "www"`, "etcd_key:read on 1 of")
		s.must(&acl.SetPolicy{Policy: policy("www")})
		s.expect("www:2")
		s.must(&acl.DeleteToken{Accessor: id}, put("/s/www/1", 4, 0))
		if s.expect("www:2", "token was deleted"); Metrics(s.View())["muster.bridge.frozen"] != 1 {
			t.Errorf("metrics: %v", Metrics(s.View()))
		}
		s.must(token)
		s.expect("www:4", "Frozen: ")
	})
}

func TestLeavesAnotherNodeAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, bridge.GRPC)
		s.lead()
		s.must(&health.Register{Node: catalog.Node{Name: "bridge-b", Address: "h"}, Service: &catalog.Service{Name: "own"}})
		s.expect("own:0", "is taken")
		s.must(&bridge.Delete{Name: "b"})
		if _, err := s.apply(&bridge.Set{Definition: bridge.Definition{Name: "b", Format: bridge.GRPC}}); err == nil {
			t.Error("a bridge took the name of another node")
		}
		s.expect("own:0", "[]")
	})
}

// Applying changes incrementally must produce the same catalog as a full scan.
func TestUpdatesMatchScans(t *testing.T) {
	s, k, random := newServer(t, bridge.GRPC), new(worker), rand.New(rand.NewPCG(1, 2))
	scans := 0
	for range 1000 {
		key := fmt.Sprintf("/s/%s/%d", []string{"web", "web", "web", "db", "db", "db", "a-b", "a_b"}[random.IntN(8)], random.IntN(4))
		if random.IntN(3) == 0 {
			s.must(&etcd.Write{Op: etcd.Op{Delete: &etcd.Delete{Span: etcd.Span{Key: key}}}})
		} else {
			s.must(put(key, random.IntN(30), 0))
		}
		before := k.wanted
		if s.pass(k); k.wanted != before {
			scans++
		}
		view := s.View()
		if s.pass(new(worker)); s.View() != view {
			t.Fatalf("after a change of %s, a scan changed the catalog or the status", key)
		}
	}
	if scans > 500 {
		t.Errorf("%d of 1000 passes were scans", scans)
	}
}

func TestFullServersStillUpdateAndRemove(t *testing.T) {
	s, k := newServer(t, bridge.GRPC), new(worker)
	s.must(put("/s/a/1", 1, 0), put("/s/b/1", 1, 0))
	s.pass(k)
	s.full.Store(true)
	s.must(put("/s/a/1", 2, 0), put("/s/b/1", 0, 0), put("/s/c/1", 3, 0))
	s.pass(k)
	s.pass(k)
	s.check("a:2", "1 new instances", "limits.memory_bytes")
	s.full.Store(false)
	s.pass(k)
	s.check("a:2 c:3")
}

func TestFullServersStillRename(t *testing.T) {
	s, k := newServer(t, bridge.GRPC), new(worker)
	s.must(put("/s/a/1", 1, 0))
	s.pass(k)
	s.full.Store(true)
	s.must(put("/s/a/1", 0, 0), put("/s/b/1", 1, 0), put("/s/c/1", 3, 0))
	s.pass(k)
	s.pass(k)
	s.check("b:1", "1 new instances")
}

// strictServer fails the test if a command is refused.
type strictServer struct{ *server }

func (s strictServer) ApplyOwn(_ context.Context, _ mvcc.WriteOptions, cmd any) error {
	s.must(cmd)
	return nil
}

// pass runs one pass of a worker.
func (s *server) pass(k *worker) {
	k.Config = s.config()
	k.Replica = strictServer{s}
	view := s.View()
	b := view.Bridges.Get("b", nil)
	c, status := k.plan(s.t.Context(), view, b, nil)
	k.apply(s.t.Context(), view, b, c, status)
}

// BenchmarkChange measures the cost of changing one instance in a bridge that has many instances.
func BenchmarkChange(b *testing.B) {
	for _, instances := range []int{2000, 20_000} {
		b.Run(fmt.Sprint("instances=", instances), func(b *testing.B) {
			s, k := newServer(b, bridge.GRPC), new(worker)
			for i := range instances {
				s.must(put(fmt.Sprintf("/s/web%d/%d", i/20, i), 80, 0))
			}
			s.pass(k)
			s.pass(k)
			for i := 0; b.Loop(); i++ {
				s.must(put("/s/web0/0", 1+i%2, 0))
				s.pass(k)
			}
		})
	}
}
