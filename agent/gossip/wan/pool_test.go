package wan

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/testenv/ports"
)

var loopback = netip.MustParseAddr("127.0.0.1")

// server holds the LAN and WAN gossip pools of one test server.
type server struct {
	*Pool
	stop func()
}

// configure returns the configuration of the server NODE.DATACENTER. Its failure detection is too
// slow to affect a test.
func configure(t *testing.T, name string) *config.Config {
	node, dc, _ := strings.Cut(name, ".")
	return &config.Config{
		Server: true, NodeName: node, NodeID: "id-" + node, Datacenter: dc, DataDir: t.TempDir(),
		AdvertiseAddr: loopback, AdvertiseAddrWAN: loopback, Ports: config.Ports{SerfWAN: ports.Reserve(t, 1)[0]},
		Encrypt: []byte("0123456789abcdef"), EncryptVerifyIncoming: true, EncryptVerifyOutgoing: true,
		WAN: config.WAN{BindAddr: loopback, RetryInterval: 20 * time.Millisecond, Gossip: config.GossipTiming{
			GossipInterval: 20 * time.Millisecond, ProbeInterval: 200 * time.Millisecond, SuspicionMult: 10000,
		}},
	}
}

func openLAN(t *testing.T, c *config.Config, cluster string) *gossip.Pool {
	t.Helper()
	tags := map[string]string{"role": gossip.RoleServer, "port": "8300", versionTag: "6", gossip.ClusterTag: cluster}
	lan, err := gossip.Open(gossip.Config{
		Self: gossip.Member{Name: c.NodeName, ID: c.NodeID, Tags: tags}, Bind: netip.AddrPortFrom(loopback, 0),
		Datacenter: c.Datacenter, Key: c.Encrypt, VerifyIncoming: true, VerifyOutgoing: true,
		Logger: slog.New(slog.DiscardHandler),
		Event:  func(byte, uint64, []byte) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lan.Close() })
	return lan
}

func start(t *testing.T, c *config.Config, cluster string) *server {
	t.Helper()
	return startOn(t, c, cluster, nil)
}

func startOn(t *testing.T, c *config.Config, cluster string, network gossip.Filter) *server {
	t.Helper()
	p, err := Open(Config{Agent: c, LAN: openLAN(t, c, cluster), Logger: slog.New(slog.DiscardHandler), Reconnect: 200 * time.Millisecond, Filter: network})
	if err == nil {
		err = p.Err()
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	s := &server{p, sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-done, p.Close(), p.lan.Close()); err != nil {
			t.Error(err)
		}
	})}
	t.Cleanup(s.stop)
	return s
}

func (s *server) tryJoin(t *testing.T, at netip.AddrPort) error {
	_, err := s.Join(t.Context(), []string{at.String()})
	return err
}

func (s *server) join(t *testing.T, other *server) {
	t.Helper()
	if err := s.tryJoin(t, other.gossip.Addr()); err != nil {
		t.Fatal(err)
	}
}

// list describes the members as NAME:CLUSTER:STATUS.
func (s *server) list() string {
	var out []string
	for _, m := range s.Members() {
		out = append(out, fmt.Sprintf("%s:%s:%s", m.Name, cluster(m.Member), m.Status))
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func (s *server) datacenters() string { return strings.Join(s.Datacenters(), " ") }

func await(t *testing.T, get func() string, want string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); get() != want; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("got %q, want %q", get(), want)
		}
	}
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got the error %v, want one with %q", err, part)
	}
}

func TestOneJoinFederatesAllServers(t *testing.T) {
	t.Parallel()
	// Both datacenters use the same node names and node IDs, which the WAN pool must allow.
	a1, b1 := start(t, configure(t, "a.dc1"), "01"), start(t, configure(t, "b.dc1"), "01")
	a2, b2 := start(t, configure(t, "a.dc2"), "02"), start(t, configure(t, "b.dc2"), "")
	for one, other := range map[*server]*server{a1: b1, a2: b2} {
		if _, err := one.lan.Join(t.Context(), []string{other.lan.Addr().String()}); err != nil {
			t.Fatal(err)
		}
	}
	a1.join(t, a2)
	for _, s := range []*server{a1, b1, a2, b2} {
		await(t, s.list, "a.dc1:01:alive a.dc2:02:alive b.dc1:01:alive b.dc2::alive")
	}
	if got := b1.Servers("dc2"); len(got) != 1 || got[0].ID != "id-a" || got[0].Address != "127.0.0.1:8300" || got[0].Cluster != [16]byte{2} {
		t.Errorf("want only the server that knows its cluster, got %+v", got)
	}
	tags := maps.Clone(b2.lan.Self().Tags)
	tags[gossip.ClusterTag] = "02"
	if err := b2.lan.SetTags(tags); err != nil {
		t.Fatal(err)
	}
	a2.Leave(t.Context())
	await(t, b1.list, "a.dc1:01:alive a.dc2:02:left b.dc1:01:alive b.dc2:02:alive")
}

func TestRefusedJoins(t *testing.T) {
	t.Parallel()
	one, two := start(t, configure(t, "a.dc1"), "01"), start(t, configure(t, "a.dc2"), "02")
	one.join(t, two)
	otherKey, fenced := configure(t, "a.dc3"), configure(t, "a.dc4")
	otherKey.Encrypt = []byte("fedcba9876543210")
	fenced.AdvertiseAddrWAN, fenced.WAN.Allowed = netip.MustParseAddr("127.0.0.2"), []netip.Prefix{netip.MustParsePrefix("127.0.0.2/32")}
	wantError(t, one.tryJoin(t, start(t, otherKey, "03").gossip.Addr()), "different gossip keys")
	wantError(t, one.tryJoin(t, netip.AddrPortFrom(loopback, start(t, fenced, "04").gossip.Addr().Port())), "Failed to join")
	wantError(t, one.tryJoin(t, netip.AddrPortFrom(loopback, uint16(ports.Reserve(t, 1)[0]))), "connection refused")
	wantError(t, one.tryJoin(t, one.lan.Addr()), "it is in a LAN gossip pool")
	_, err := one.lan.Join(t.Context(), []string{one.gossip.Addr().String()})
	wantError(t, err, "it is in a WAN gossip pool")
	for _, second := range []struct{ name, cluster string }{{"a.dc2", "22"}, {"b.dc2", "22"}, {"b.dc2", ""}, {"a.dc1", "11"}} {
		s := start(t, configure(t, second.name), second.cluster)
		want := fmt.Sprintf("two clusters use the datacenter name %q", s.config.Datacenter)
		if second.cluster == "" {
			want = "until they have met in its LAN pool"
		}
		wantError(t, s.tryJoin(t, one.gossip.Addr()), want)
		wantError(t, one.tryJoin(t, s.gossip.Addr()), want)
	}
	if wan, lan := one.gossip.Members(), one.lan.Members(); len(wan) != 2 || len(lan) != 1 {
		t.Errorf("a refused server became a member: %v, %v", wan, lan)
	}
}

func TestReplacedDatacenter(t *testing.T) {
	t.Parallel()
	for _, where := range []string{"new address", "same address", "same address and node ID"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			one, old := start(t, configure(t, "a.dc1"), "01"), start(t, configure(t, "a.dc2"), "02")
			one.join(t, old)
			old.stop()
			c := configure(t, "a.dc2")
			if where != "new address" {
				c.Ports = old.config.Ports
			}
			if where == "same address" {
				c.NodeID = "another"
			}
			replacement := start(t, c, "22")
			replacement.join(t, one)
			await(t, one.list, "a.dc1:01:alive a.dc2:22:alive")
			await(t, replacement.list, "a.dc1:01:alive a.dc2:22:alive")
		})
	}
}

// Two clusters with the same datacenter name can meet in one pool, for example after a partition.
// The cluster that has the name must keep it while it is alive.
func TestLiveClusterKeepsItsName(t *testing.T) {
	member := func(node, dc, cluster string, status gossip.Status, since int64) gossip.Member {
		m := wireMember(gossip.Member{Name: node, ID: node + cluster, Tags: map[string]string{"dc": dc, gossip.ClusterTag: cluster}}, netip.AddrPort{})
		m.Status, m.Since = status, time.Unix(since, 0)
		return m
	}
	self := member("a", "dc1", "01", gossip.Alive, 0)
	for _, test := range []struct {
		previous string
		status   gossip.Status
		want     byte
	}{{"", gossip.Alive, 2}, {"02", gossip.Alive, 2}, {"03", gossip.Alive, 3}, {"02", gossip.Failed, 3}} {
		members := []gossip.Member{self, member("a", "dc2", "02", test.status, 1), member("a", "dc2", "03", gossip.Alive, 2), member("a", "dc2", "", gossip.Alive, 3)}
		if got := newView(members, self, map[string]claim{"dc2": {Cluster: test.previous}}).servers["dc2"]; len(got) != 1 || got[0].Cluster[0] != test.want {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestServersAgreeOnTheHolder(t *testing.T) {
	t.Parallel()
	one, three := start(t, configure(t, "a.dc1"), "01"), start(t, configure(t, "a.dc3"), "03")
	old, rival := start(t, configure(t, "a.dc2"), "22"), start(t, configure(t, "b.dc2"), "22")
	for _, s := range []*server{three, old, rival} {
		s.join(t, one)
	}
	for _, s := range []*server{one, three} {
		await(t, s.list, "a.dc1:01:alive a.dc2:22:alive a.dc3:03:alive b.dc2:22:alive")
	}
	tags := maps.Clone(rival.lan.Self().Tags)
	tags[gossip.ClusterTag] = "02"
	if err := rival.lan.SetTags(tags); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*server{one, three} {
		await(t, s.list, "a.dc1:01:alive a.dc2:22:alive a.dc3:03:alive")
	}
	one.adopt(claim{Datacenter: "dc2", Cluster: "02", Term: 2}) // as if the holder had missed this server's probe
	await(t, three.list, "a.dc1:01:alive a.dc3:03:alive b.dc2:02:alive")
}

func TestRestartAndForceLeave(t *testing.T) {
	t.Parallel()
	one, two := start(t, configure(t, "a.dc1"), "01"), start(t, configure(t, "a.dc2"), "02")
	one.join(t, two)
	two.stop()
	one.stop()
	one = start(t, one.config, "01")
	await(t, one.list, "a.dc1:01:alive a.dc2:02:failed")
	await(t, one.datacenters, "dc1 dc2")

	two.config.DataDir = "" // only the other server saves its member list
	two = start(t, two.config, "02")
	await(t, one.list, "a.dc1:01:alive a.dc2:02:alive")
	two.stop()
	for _, step := range []struct {
		prune bool
		want  string
	}{{false, "a.dc1:01:alive a.dc2:02:left"}, {true, "a.dc1:01:alive"}} {
		if _, err := one.ForceLeave(t.Context(), "a.dc2", step.prune); err != nil {
			t.Fatal(err)
		}
		await(t, one.list, step.want)
		await(t, one.datacenters, "dc1")
	}
}

// delay is a network that delays outgoing packets.
type delay time.Duration

func (d delay) Packet(_, _ netip.AddrPort) []time.Duration { return []time.Duration{time.Duration(d)} }

func (delay) Stream(_, _ netip.AddrPort) error { return nil }

func TestDatacentersByDistance(t *testing.T) {
	t.Parallel()
	own := start(t, configure(t, "a.own"), "01")
	own.join(t, startOn(t, configure(t, "a.far"), "02", delay(60*time.Millisecond)))
	own.join(t, start(t, configure(t, "a.near"), "03"))
	await(t, func() string { return fmt.Sprint(len(own.gossip.Coordinates()), own.Datacenters()) }, "3 [own near far]")
}

// This test must not run in parallel. It forks a child process, which briefly holds the sockets
// that other tests close and bind again.
func TestRetryJoin(t *testing.T) {
	first, second := configure(t, "a.dc1"), configure(t, "a.dc2")
	address := func(c *config.Config) string { return fmt.Sprint("127.0.0.1:", c.Ports.SerfWAN) }

	limited := configure(t, "a.dc3")
	limited.RetryJoinWAN, limited.WAN.RetryMax = []string{address(second)}, 2
	first.RetryJoinWAN = []string{address(first), "exec=echo " + address(second)}
	one := start(t, first, "01")
	p, err := Open(Config{Agent: limited, LAN: openLAN(t, limited, "03"), Logger: one.logger})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	wantError(t, p.Run(t.Context()), "in 2 attempts (retry_max_wan)")

	start(t, second, "02")
	await(t, one.datacenters, "dc1 dc2")
}

func TestPortInUse(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for settings, fatal := range map[string]bool{`node_name = "a"`: false, `ports { serf_wan = 9302 }`: true, `retry_join_wan = ["127.0.0.1"]`: true} {
		c, err := config.Load(config.Sources{Dev: true, HCL: []string{settings}})
		if err != nil {
			t.Fatal(err)
		}
		c.NodeID, c.Ports.SerfWAN = "id", taken.Addr().(*net.TCPAddr).Port
		p, err := Open(Config{Agent: c, LAN: openLAN(t, c, "01"), Logger: slog.New(slog.DiscardHandler)})
		if fatal {
			wantError(t, err, "set ports.serf_wan to another port")
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		wantError(t, p.Err(), "WAN federation disabled")
		if Participates(p.lan.Self()) || !slices.Equal(p.Datacenters(), []string{"dc1"}) {
			t.Errorf("the tags are %v, and the datacenters %v", p.lan.Self().Tags, p.Datacenters())
		}
	}
}

func TestKeyringCallNeedsKeyAndToken(t *testing.T) {
	t.Parallel()
	s := start(t, configure(t, "a.dc1"), "01")
	f := &Federation{Pool: s.Pool, ACLs: oneWriter{}}
	other := []byte("fedcba9876543210")
	install := func(key []byte, token string) error {
		request, err := seal(key, keyRequest{Change: gossip.InstallKey, Key: other})
		if err != nil {
			t.Fatal(err)
		}
		return f.ServeKeyring(t.Context(), &rpc.QueryRequest{Token: token}, request, func(r rpc.Reply) error {
			_, err := unseal[[]keyHolder](key, r.Body)
			return err
		})
	}
	wantError(t, install(other, "writer"), "does not have the caller's primary gossip key")
	wantError(t, install(s.config.Encrypt, "reader"), "denied")
	if len(s.lan.Keys().Keys) != 1 {
		t.Error("a rejected request installed a key")
	}
	if err := install(s.config.Encrypt, "writer"); err != nil || len(s.lan.Keys().Keys) != 2 {
		t.Errorf("the key was not installed: %v", err)
	}
}

// retry_join_wan must be tried again after the other datacenter has failed. Here that datacenter
// returns at a new address, without its member list.
func TestRetryJoinResumesAfterFailure(t *testing.T) {
	t.Parallel()
	own, before, after := configure(t, "a.dc1"), configure(t, "a.dc2"), configure(t, "b.dc2")
	own.RetryJoinWAN = []string{fmt.Sprint("127.0.0.1:", before.Ports.SerfWAN), fmt.Sprint("127.0.0.1:", after.Ports.SerfWAN)}
	own.WAN.Gossip.SuspicionMult = 4
	other := start(t, before, "02")
	one := start(t, own, "01")
	await(t, one.datacenters, "dc1 dc2")
	other.stop()
	await(t, one.list, "a.dc1:01:alive a.dc2:02:failed")
	start(t, after, "02")
	await(t, one.list, "a.dc1:01:alive a.dc2:02:failed b.dc2:02:alive")
}

// oneWriter lets all tokens read, and only the token "writer" write.
type oneWriter struct{}

func (oneWriter) AuthorizeRemote(_ context.Context, token string, _ acl.Resource, _ string, want acl.Access) error {
	if token != "writer" && want == acl.Write {
		return errors.New("denied")
	}
	return nil
}
