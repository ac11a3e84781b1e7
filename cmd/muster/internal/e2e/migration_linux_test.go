package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

var (
	migrationTests  = flag.Bool("migration", false, "move a cluster host by host with muster migrate consul")
	migrationConsul = flag.String("consul", "", "the Consul binary that -migration moves from, instead of a second Muster cluster")
)

const migrationToken = "11111111-0000-4000-8000-000000000001"

// startWithoutEnv starts a program with an empty environment.
func startWithoutEnv(t testing.TB, program string, args ...string) *proctest.Process {
	command := exec.Command(program, args...)
	command.Env = []string{}
	return proctest.Start(t, command)
}

// expectExit waits for a migration command, and checks its exit code and a part of its output.
func expectExit(t testing.TB, p *proctest.Process, code int, text string) {
	t.Helper()
	select {
	case <-p.Done:
	case <-time.After(2 * time.Minute): // in addition to the timeout of Wait
	}
	if got := p.Wait(t); got != code || !strings.Contains(p.Output(), text) {
		t.Fatalf("%s exited with code %d, want %d and %q", p.Cmd, got, code, text)
	}
}

// migrationSide is one of the two clusters in a migration: the source or the target.
type migrationSide struct {
	program, key string
	servers      []*migrationHost
}

// migrationHost is a host that runs an agent. It keeps its ports, certificate and data directory
// when it moves to the other cluster.
type migrationHost struct {
	*api.Client
	name, dir, https, dns, gossip, config string
	process                               *proctest.Process
	port                                  int // of its instance
	// moves is odd while the host may be missing from DNS.
	moves atomic.Int32
}

func newMigrationHost(t *testing.T, ca *certstest.Pair, name, role string) *migrationHost {
	ports, cert := agenttest.Ports(t, 4), ca.Issue(t, role+".dc1.consul")
	at := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	h := &migrationHost{name: name, dir: t.TempDir(), https: "https://" + at(0), dns: at(1), gossip: at(2)}
	h.config = fmt.Sprintf(`node_name = %q data_dir = %q bind_addr = "127.0.0.1" retry_interval = "1s" disable_update_check = true
		ports { http = -1 serf_wan = -1 https = %d dns = %d serf_lan = %d server = %d }
		ca_file = %q cert_file = %q key_file = %q verify_incoming = true verify_outgoing = true verify_server_hostname = true
		acl { enabled = true default_policy = "deny" tokens { master = %[10]q agent = %[10]q } }
		performance { raft_multiplier = 2 }`, name, h.dir, ports[0], ports[1], ports[2], ports[3], ca.Cert, cert.Cert, cert.Key, migrationToken)
	pair, pairErr := tls.LoadX509KeyPair(cert.Cert, cert.Key)
	root, rootErr := os.ReadFile(ca.Cert)
	secure := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM(root)
	var err error
	h.Client, err = api.NewClient(&api.Config{Address: h.https, Token: migrationToken, HttpClient: &http.Client{Transport: &http.Transport{TLSClientConfig: secure}}})
	if err := errors.Join(pairErr, rootErr, err); err != nil {
		t.Fatal(err)
	}
	return h
}

func (s *migrationSide) start(t *testing.T, h *migrationHost, flags ...string) {
	if *migrationConsul == "" { // two Muster clusters would share the members and keys there
		if err := os.RemoveAll(filepath.Join(h.dir, "serf")); err != nil {
			t.Fatal(err)
		}
	} else if s.program == *migrationConsul { // Consul 1.7 removes the mirror check with its default token
		flags = append(flags, fmt.Sprintf(`-hcl=acl { tokens { default = %q } }`, migrationToken))
	}
	h.process = startWithoutEnv(t, s.program, append([]string{"agent", "-config-file=" + clitest.WriteFile(t, h.name+".hcl", h.config),
		"-encrypt=" + s.key, "-retry-join=" + s.servers[0].gossip}, flags...)...)
}

// resolve returns the ports of the healthy instances of the service web by node.
func (h *migrationHost) resolve(context.Context) (map[string]int, error) {
	reply, _, err := (&dns.Client{Net: "tcp", Timeout: 10 * time.Second}).Exchange(new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeSRV), h.dns)
	if err != nil || reply.Rcode == dns.RcodeServerFailure {
		return nil, fmt.Errorf("DNS failed: %v %v", reply, err)
	}
	nodes := map[string]int{}
	for _, record := range reply.Answer {
		node, _, _ := strings.Cut(record.(*dns.SRV).Target, ".")
		nodes[node] = int(record.(*dns.SRV).Port)
	}
	return nodes, nil
}

// migrationScene is a migration test's two clusters, with the hosts and clients that use them.
type migrationScene struct {
	*testing.T
	consul, muster *migrationSide
	hosts          []*migrationHost
	flags          []string
	webToken       string
	holders        atomic.Int32
}

func newMigrationScene(t *testing.T) *migrationScene {
	s := &migrationScene{T: t,
		consul: &migrationSide{program: binary(t), key: "Y29uc3VsIHRlc3Qga2V5IQ=="}, muster: &migrationSide{program: binary(t), key: "bXVzdGVyIHRlc3Qga2V5IQ=="}}
	if *migrationConsul != "" {
		s.consul.program = *migrationConsul
	}
	ca := certstest.NewAuthority(t, "CA")
	for side, names := range map[*migrationSide][]string{s.consul: {"old1"}, s.muster: {"new1", "new2", "new3"}} {
		for i, name := range names {
			side.servers = append(side.servers, newMigrationHost(t, ca, name, "server"))
			side.start(t, side.servers[i], "-server", fmt.Sprint("-bootstrap-expect=", len(names)))
		}
	}
	old := s.consul.servers[0]
	s.until("DNS is allowed", func() error {
		_, _, _ = old.ACL().PolicyCreate(&api.ACLPolicy{Name: "dns", Rules: `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }`}, nil) // checked by its use
		_, _, err := old.ACL().TokenUpdate(&api.ACLToken{AccessorID: "00000000-0000-0000-0000-000000000002", Policies: []*api.ACLLink{{Name: "dns"}}}, nil)
		return err
	})
	token, _, err := old.ACL().TokenCreate(&api.ACLToken{ServiceIdentities: []*api.ACLServiceIdentity{{ServiceName: "web"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		s.hosts = append(s.hosts, newMigrationHost(t, ca, fmt.Sprint("host", i+1), "client"))
		s.consul.start(t, s.hosts[i])
	}
	s.webToken = token.SecretID
	for _, h := range s.hosts {
		s.register(h)
	}
	s.until("Muster is ready", func() error {
		_, _, err := s.muster.servers[0].ACL().TokenReadSelf(nil)
		return err
	})
	cert := ca.Issue(t, "cli")
	s.flags = []string{"migrate", "consul", "-from=" + old.https, "-http-addr=" + s.muster.servers[0].https}
	for _, f := range []string{"ca-file=" + ca.Cert, "client-cert=" + cert.Cert, "client-key=" + cert.Key, "token-file=" + clitest.WriteFile(t, "token", migrationToken)} {
		s.flags = append(s.flags, "-"+f, "-from-"+f)
	}
	return s
}

func (s *migrationScene) until(what string, check func() error) {
	s.Helper()
	agenttest.Eventually(s.T, what, check)
}

// register registers a host's instance with a new port, so that the test can distinguish current
// DNS answers from older ones.
func (s *migrationScene) register(h *migrationHost) {
	h.port++
	web := &api.AgentServiceRegistration{Name: "web", Port: h.port, Check: &api.AgentServiceCheck{TTL: "1h", Status: api.HealthPassing}}
	s.until("web is registered", func() error { return h.Agent().ServiceRegisterOpts(web, api.ServiceRegisterOpts{Token: s.webToken}) })
}

func (s *migrationScene) migrate(flags ...string) *proctest.Process {
	return startWithoutEnv(s.T, s.muster.program, slices.Concat(s.flags, flags)...)
}

func (s *migrationScene) servers() []*migrationHost {
	return slices.Concat(s.consul.servers, s.muster.servers)
}

// repeat runs step in the background until stop is called. It counts the successful steps.
func (s *migrationScene) repeat(step func(context.Context) bool) (count *atomic.Int32, stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	count = new(atomic.Int32)
	running.Go(func() {
		for pace := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-pace {
			if step(ctx) {
				count.Add(1)
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	s.Cleanup(stop)
	return count, stop
}

func (s *migrationScene) awaitCount(what string, count *atomic.Int32) {
	s.Helper()
	s.until(what, func() error {
		if n := count.Load(); n < 5 {
			return fmt.Errorf("only %d times", n)
		}
		return nil
	})
}

// observe calls list repeatedly, and fails the test if a result omits a host that is not moving
// between the clusters. list must query the agent on the host at.
func (s *migrationScene) observe(at *migrationHost, list func(context.Context) (map[string]int, error)) *atomic.Int32 {
	count, _ := s.repeat(func(ctx context.Context) bool {
		steady := map[*migrationHost]int32{at: at.moves.Load()}
		for _, h := range s.hosts {
			steady[h] = h.moves.Load()
		}
		nodes, err := list(ctx)
		maps.DeleteFunc(steady, func(h *migrationHost, moves int32) bool { return moves%2 == 1 || h.moves.Load() != moves })
		if _, ok := steady[at]; !ok || err != nil || ctx.Err() != nil {
			return false
		}
		for _, h := range s.hosts {
			if _, ok := steady[h]; ok && nodes[h.name] == 0 {
				s.Errorf("%s is missing at %s, which has %v", h.name, at.name, nodes)
			}
		}
		return true
	})
	return count
}

func (s *migrationScene) watch(at *migrationHost) *atomic.Int32 {
	options := &api.QueryOptions{WaitTime: time.Second}
	return s.observe(at, func(ctx context.Context) (map[string]int, error) {
		nodes := map[string]int{}
		entries, meta, err := at.Health().Service("web", "", true, options.WithContext(ctx))
		for _, e := range entries {
			nodes[e.Node.Node], options.WaitIndex = e.Service.Port, meta.LastIndex
		}
		return nodes, err
	})
}

// contend takes and releases a lock through an agent, and fails the test if it has two holders.
func (s *migrationScene) contend(at *migrationHost) (*atomic.Int32, func()) {
	lock, held := &api.KVPair{Key: "app/leader"}, false
	s.until("a session is created", func() (err error) {
		lock.Session, _, err = at.Session().CreateNoChecks(nil, nil)
		return err
	})
	release := func() error {
		if held {
			held = false
			s.holders.Add(-1)
		}
		_, _, err := at.KV().Release(lock, nil)
		return err
	}
	count, stop := s.repeat(func(context.Context) bool {
		if held {
			return release() == nil
		}
		if held, _, _ = at.KV().Acquire(lock, nil); held && s.holders.Add(1) > 1 {
			s.Error("the lock has two holders")
		}
		return false
	})
	return count, func() {
		stop()
		s.until("the lock is released", release)
	}
}

// awaitDNS waits until every agent resolves all hosts.
func (s *migrationScene) awaitDNS() {
	for _, at := range slices.Concat(s.servers(), s.hosts) {
		s.until(at.name+" resolves all hosts", func() error {
			nodes, err := at.resolve(s.Context())
			if slices.ContainsFunc(s.hosts, func(h *migrationHost) bool { return nodes[h.name] != h.port }) {
				return fmt.Errorf("got %v, %v", nodes, err)
			}
			return nil
		})
	}
}

// move restarts a host's agent in the cluster to. It waits until that cluster has the host's own
// registration, and the other cluster has a copy of it.
func (s *migrationScene) move(h *migrationHost, to *migrationSide, signal os.Signal) {
	began := time.Now()
	h.moves.Add(1)
	h.process.Stop(s.T, signal)
	to.start(s.T, h)
	s.until(h.name+" has kept its check", func() error { return h.Agent().UpdateTTL("service:web", "", api.HealthPassing) })
	s.register(h)
	for _, at := range s.servers() {
		marks := 2 // the metadata and the check
		if slices.Contains(to.servers, at) {
			marks = 0
		}
		s.until(h.name+" has moved at "+at.name, func() error {
			entries, _, err := at.Health().Service("web", "", false, &api.QueryOptions{Filter: "Node.Node == " + h.name})
			text, _ := json.Marshal(entries)
			if len(entries) != 1 || entries[0].Checks.AggregatedStatus() != api.HealthPassing || strings.Count(string(text), "muster-mirror") != marks {
				return fmt.Errorf("got %s, %v", text, err)
			}
			return nil
		})
	}
	s.awaitDNS()
	h.moves.Add(1)
	s.Logf("%s moved in %v (%v)", h.name, time.Since(began).Round(time.Millisecond), signal)
}

// TestMigration moves a cluster with ACLs and mutual TLS host by host, and rolls one host back,
// while clients resolve, watch and lock on both sides.
func TestMigration(t *testing.T) {
	if !*migrationTests {
		t.Skip("needs -migration")
	}
	s := newMigrationScene(t)
	old, target := s.consul.servers[0], s.muster.servers[0]
	expectExit(t, s.migrate("-verify"), 2, "create policy dns")
	follow := s.migrate("-follow", "-write-back")
	s.awaitDNS()
	expectExit(t, s.migrate("-verify", "-write-back"), 0, "0 conflict")

	observers := []*atomic.Int32{s.watch(old), s.watch(target)}
	for _, at := range slices.Concat(s.servers(), s.hosts) {
		observers = append(observers, s.observe(at, at.resolve))
	}
	inConsul, stopInConsul := s.contend(old)
	inMuster, _ := s.contend(target)
	s.move(s.hosts[0], s.muster, syscall.SIGTERM)
	s.move(s.hosts[1], s.muster, os.Kill)
	follow.Kill(t)
	follow = s.migrate("-follow", "-write-back")
	s.move(s.hosts[2], s.muster, syscall.SIGTERM)

	s.awaitCount("the lock is used in Consul", inConsul)
	stopInConsul()
	if inMuster.Load() > 0 {
		t.Error("Muster granted the lock before the handover")
	}
	expectExit(t, s.migrate("-handover=app/"), 0, "Muster owns")
	s.awaitCount("the lock is used in Muster", inMuster)
	s.move(s.hosts[3], s.muster, syscall.SIGTERM)
	s.move(s.hosts[4], s.muster, syscall.SIGTERM)

	s.move(s.hosts[0], s.consul, syscall.SIGTERM)
	expectExit(t, s.migrate("-finish"), 1, "host1")
	s.move(s.hosts[0], s.muster, syscall.SIGTERM)
	expectExit(t, s.migrate("-finish"), 0, "delete node old1")
	expectExit(t, follow, 0, "The migration is finished")
	s.awaitDNS()
	for _, count := range observers {
		s.awaitCount("an observer has seen the catalog", count)
	}
}
