package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/gossip"
)

const (
	// siteDelay is the one-way delay between datacenters.
	siteDelay = 80 * time.Millisecond
	// The secrets of the management token, and of the global token that the writers use.
	siteManagement  = "7c0e8f52-5f0b-4d0a-9a53-0c4f6a1d2b01"
	siteWriterToken = "7c0e8f52-5f0b-4d0a-9a53-0c4f6a1d2b02"
	// The gossip keys before and after the rotation.
	siteOldKey, siteNewKey = "Z29zc2lwIGtleSBuby4gMQ==", "Z29zc2lwIGtleSBuby4gMg=="
)

// Three secured datacenters lose no acknowledged write during a partition, a gossip key rotation
// and the loss of the primary.
func TestNetnsThreeDatacenters(t *testing.T) {
	t.Parallel()
	s := startSites(t)
	primary, second, third := s.sites[0], s.sites[1], s.sites[2]
	admin := second.Clients[0]
	s.retry(admin, "PUT /v1/acl/token", `{"SecretID": "`+siteWriterToken+`", "Policies": [{"Name": "global-management"}]}`)
	s.checkRoundTrips(admin, third)
	s.startWriters()
	s.awaitWrites(s.sites...)

	const keyring = " /v1/operator/keyring"
	oldKey, newKey := fmt.Sprintf(`{"Key": %q}`, siteOldKey), fmt.Sprintf(`{"Key": %q}`, siteNewKey)
	s.retry(admin, "POST"+keyring, newKey)

	s.phase("partition")
	third.network.partition(third.Agents(), slices.Concat(primary.Agents(), second.Agents()))
	s.awaitUnreachable(admin, third)
	if _, err := requestAs(t.Context(), admin, siteManagement, "PUT"+keyring, newKey); err == nil || !strings.Contains(err.Error(), "dc3 (LAN) error") {
		t.Errorf("activating a key without dc3: %v", err)
	}
	s.awaitMembers(primary.Servers[0], 6)
	s.awaitWrites(primary, second)
	s.awaitWrites(third)
	s.phase("healing")
	third.network.heal()
	s.awaitWrites(s.sites...)
	s.awaitPool()

	s.phase("key rotation")
	s.retry(admin, "POST"+keyring, newKey)
	s.retry(admin, "PUT"+keyring, newKey)
	s.retry(third.Servers[0], "DELETE"+keyring, oldKey)
	s.awaitWrites(s.sites...)

	s.phase("loss of the primary")
	for _, p := range primary.Servers {
		p.Kill(t)
	}
	s.awaitUnreachable(admin, primary)
	leader := second.Leader(t)
	leader.Kill(t)
	leader.Start(t)
	s.awaitWrites(second, third)
	s.phase("return of the primary") // with the old key in its configuration, and no retry_join_wan
	for _, p := range primary.Servers {
		p.Start(t)
	}
	s.awaitWrites(s.sites...)
	s.awaitPool()
	if keys := s.retry(admin, "GET"+keyring, ""); strings.Contains(keys, siteOldKey) || strings.Count(keys, `"NumNodes"`) != 4 {
		t.Errorf("after the rotation, the keyring is %s", keys)
	}
	s.phase("verification")
	s.verifyWrites()
}

// sites are federated datacenters in network namespaces.
type sites struct {
	t     *testing.T
	sites []*netnsCluster
	began time.Time

	stopWriters func()
	mu          sync.Mutex
	acked       map[[2]*netnsCluster][]string // keys, by source and target
	lastError   map[[2]*netnsCluster]error
}

func startSites(t *testing.T) *sites {
	network, _ := newTUNNetwork(t)
	ca := certstest.NewAuthority(t, "ca")
	s := &sites{t: t, began: time.Now(), acked: map[[2]*netnsCluster][]string{}, lastError: map[[2]*netnsCluster]error{}}
	for i := range 3 {
		x := newNetnsCluster(t, network, fmt.Sprint("dc", i+1), 10*i+1, 3, 1)
		s.sites = append(s.sites, x)
		for _, p := range x.Agents() {
			p.Token, p.Ports.WAN = siteManagement, 8302
			role := "client"
			if p.Server {
				role = "server"
			}
			own := ca.Issue(t, role+"."+x.datacenter+".consul")
			p.HCL += fmt.Sprintf(`
datacenter = %q
primary_datacenter = "dc1"
encrypt = %q
gossip_wan { probe_interval = "1s" probe_timeout = "500ms" suspicion_mult = 4 }
tls {
	defaults { ca_file = %q cert_file = %q key_file = %q }
	internal_rpc { verify_incoming = true verify_outgoing = true verify_server_hostname = true }
}
acl {
	enabled = true default_policy = "deny" enable_token_replication = true
	tokens { initial_management = %[6]q agent = %[6]q replication = %[6]q }
}
`, x.datacenter, siteOldKey, ca.Cert, own.Cert, own.Key, siteManagement)
			if i > 0 && p.Server {
				p.HCL += fmt.Sprintf("retry_join_wan = [%q]", netnsAddress(1))
			}
			p.Start(t)
		}
	}
	for _, x := range s.sites {
		x.AwaitHealthy(t)
	}
	s.awaitPool()
	return s
}

func (s *sites) phase(name string) {
	s.t.Helper()
	s.t.Logf("%s: %s", time.Since(s.began).Round(100*time.Millisecond), name)
}

func (s *sites) await(what string, check func() error) {
	s.t.Helper()
	eventually(s.t, netnsLimit, what, func(context.Context) error { return check() })
}

// requestAs sends "METHOD PATH" and returns the body of a 200 response.
func requestAs(ctx context.Context, p *proctest.Agent, token, request, body string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, "http://"+p.Address()+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header.Set("X-Consul-Token", token)
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s %s", request, response.Status, text)
	}
	return string(text), err
}

// retry repeats a request until it succeeds.
func (s *sites) retry(p *proctest.Agent, request, body string) (response string) {
	s.t.Helper()
	s.await(request+" succeeds", func() (err error) {
		response, err = requestAs(s.t.Context(), p, siteManagement, request, body)
		return err
	})
	return response
}

func (s *sites) awaitUnreachable(from *proctest.Agent, target *netnsCluster) {
	s.t.Helper()
	s.await(target.datacenter+" is unreachable", func() error {
		_, err := requestAs(s.t.Context(), from, siteManagement, "GET /v1/catalog/nodes?dc="+target.datacenter, "")
		if err == nil || !strings.Contains(err.Error(), "Remote DC has no server currently reachable") {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})
}

// awaitMembers waits until a server lists the given number of live WAN members.
func (s *sites) awaitMembers(p *proctest.Agent, live int) {
	s.t.Helper()
	type member struct {
		Name   string
		Status gossip.Status
	}
	eventually(s.t, netnsLimit, fmt.Sprintf("%s lists %d live servers", p.Name, live), func(ctx context.Context) error {
		var members []member
		if err := p.Get(ctx, "/v1/agent/members?wan=1", &members); err != nil {
			return err
		}
		if members = slices.DeleteFunc(members, func(m member) bool { return m.Status != gossip.Alive }); len(members) != live {
			return fmt.Errorf("they are %v", members)
		}
		return nil
	})
}

func (s *sites) awaitPool() {
	s.t.Helper()
	for _, x := range s.sites {
		for _, p := range x.Servers {
			s.awaitMembers(p, 9)
		}
	}
}

// checkRoundTrips counts the WAN round trips of a remote read. It takes the fastest of several
// reads, because a busy machine only adds time.
func (s *sites) checkRoundTrips(from *proctest.Agent, target *netnsCluster) {
	s.t.Helper()
	fastest := time.Hour
	for i := 0; i < 10 || i < 100 && fastest >= 4*siteDelay; i++ {
		began := time.Now()
		s.retry(from, "GET /v1/catalog/nodes?dc="+target.datacenter, "")
		fastest = min(fastest, time.Since(began))
	}
	s.t.Logf("a remote read took %s; a round trip takes %s", fastest, 2*siteDelay)
	if trips := int(fastest / (2 * siteDelay)); trips != 1 {
		s.t.Errorf("a remote read took %d round trips, want 1", trips)
	}
}

// startWriters writes unique keys through a server and a client agent of every datacenter, to
// every datacenter.
func (s *sites) startWriters() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var group sync.WaitGroup
	s.stopWriters = func() { cancel(); group.Wait() }
	s.t.Cleanup(s.stopWriters)
	for _, from := range s.sites {
		for i, to := range s.sites {
			group.Go(func() { s.write(ctx, from, from.Clients[0], to) })
			group.Go(func() { s.write(ctx, from, from.Servers[i], to) })
		}
	}
}

func (s *sites) write(ctx context.Context, from *netnsCluster, via *proctest.Agent, to *netnsCluster) {
	route := [2]*netnsCluster{from, to}
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("%s/%s/%d", to.datacenter, via.Name, n)
		body, err := requestAs(ctx, via, siteWriterToken, "PUT /v1/kv/"+key+"?dc="+to.datacenter, key)
		s.mu.Lock()
		if err == nil && body == "true" {
			s.acked[route] = append(s.acked[route], key)
		} else {
			s.lastError[route] = err
		}
		s.mu.Unlock()
		<-pace.C
	}
}

// awaitWrites waits for new acknowledged writes within and between the datacenters.
func (s *sites) awaitWrites(among ...*netnsCluster) {
	s.t.Helper()
	want := map[[2]*netnsCluster]int{}
	s.mu.Lock()
	for _, from := range among {
		for _, to := range among {
			route := [2]*netnsCluster{from, to}
			want[route] = len(s.acked[route]) + netnsOperations
		}
	}
	s.mu.Unlock()
	s.await("writes succeed", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for route, count := range want {
			if len(s.acked[route]) < count {
				return fmt.Errorf("from %s to %s: %v", route[0].datacenter, route[1].datacenter, s.lastError[route])
			}
		}
		return nil
	})
}

// verifyWrites checks that every acknowledged write is in its datacenter, and that no write was
// applied in another datacenter.
func (s *sites) verifyWrites() {
	s.stopWriters()
	stored := map[string]bool{}
	for _, x := range s.sites {
		var entries []struct {
			Key   string
			Value []byte
		}
		if err := json.Unmarshal([]byte(s.retry(x.Servers[0], "GET /v1/kv/?recurse&consistent", "")), &entries); err != nil {
			s.t.Fatal(err)
		}
		for _, e := range entries {
			if !strings.HasPrefix(e.Key, x.datacenter+"/") || string(e.Value) != e.Key {
				s.t.Errorf("%s stores %s = %q", x.datacenter, e.Key, e.Value)
			}
			stored[e.Key] = true
		}
	}
	total := 0
	for _, keys := range s.acked {
		total += len(keys)
		if lost := slices.DeleteFunc(keys, func(key string) bool { return stored[key] }); len(lost) > 0 {
			s.t.Errorf("acknowledged writes were lost: %v", lost)
		}
	}
	s.t.Logf("%d writes were acknowledged, and %d stored", total, len(stored))
}
