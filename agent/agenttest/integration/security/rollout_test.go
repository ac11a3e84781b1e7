package security_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/testenv/bubble"
)

// fragments turns each line of hcl into a separate configuration fragment, so that later lines
// override earlier ones.
func fragments(hcl string) (options []agenttest.Option) {
	for line := range strings.Lines(hcl) {
		options = append(options, agenttest.HCL(line))
	}
	return options
}

// rollout is a cluster in which both client agents have an instance of the service web.
type rollout struct {
	*agenttest.Cluster
	t *testing.T
	// token is the operator's token.
	token string
	// ca issues the certificates of a test, and spare is an empty directory that outlasts the agents.
	ca    *certstest.Pair
	spare string
	// names has the service's name at each agent. A lookup or a restart holds the agent's entry in busy.
	names map[*agenttest.Agent]string
	busy  map[*agenttest.Agent]chan struct{}
	// broken is an agent whose DNS is expected to fail, because of the misconfiguration under test
	// and not because of its remedy.
	broken *agenttest.Agent
	// primary is the server of the primary datacenter, if that is another one.
	primary *agenttest.Agent
	// least is the number of instances that every answer must have. It is one lower while a client agent restarts, but never zero.
	least atomic.Int32
}

func newRollout(t *testing.T, token string) *rollout {
	return &rollout{t: t, token: token, ca: certstest.NewAuthority(t, "ca"), spare: bubble.TempDir(t),
		names: map[*agenttest.Agent]string{}, busy: map[*agenttest.Agent]chan struct{}{}}
}

// host gives an agent such as s1 or c2 its own address in 198.51.100.0/24.
func host(name string) agenttest.Option {
	return agenttest.Address(fmt.Sprintf("198.51.100.%d%s", strings.IndexByte("scx", name[0])+1, name[1:]))
}

func (r *rollout) start(servers int, options func(name string) []agenttest.Option) {
	r.Cluster = agenttest.StartCluster(r.t, servers, 2, agenttest.Token(r.token), agenttest.Each(func(name string) []agenttest.Option {
		if n, ok := strings.CutPrefix(name, "c"); ok {
			return append(options(name), host(name), agenttest.HCL(`service { name = "web", address = "192.0.2.`+n+`" }`))
		}
		return append(options(name), host(name))
	}))
	for _, a := range r.Agents() {
		c, err := a.Load()
		r.must(err)
		r.names[a], r.busy[a] = dns.Fqdn("web.service."+c.Domain), make(chan struct{}, 1)
	}
	r.expect(2)
}

func (r *rollout) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rollout) lookup(a *agenttest.Agent, least int) error {
	return r.lookupName(a, r.names[a], least)
}

func (r *rollout) lookupName(a *agenttest.Agent, name string, least int) error {
	reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion(name, dns.TypeA))
	if err != nil {
		return err
	}
	return integration.Check(len(reply.Answer) >= least, "%s returned %s with %d instances", a.Name, dns.RcodeToString[reply.Rcode], len(reply.Answer))
}

// resolve looks the service up at each agent until stop is called.
func (r *rollout) resolve() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var clients sync.WaitGroup
	for a, busy := range r.busy {
		clients.Go(func() {
			for ; ctx.Err() == nil; backoff.Sleep(ctx, 200*time.Millisecond) {
				select {
				case busy <- struct{}{}:
				default:
					continue
				}
				err := r.lookup(a, max(int(r.least.Load()), 1))
				if <-busy; err != nil {
					r.t.Errorf("a lookup failed: %v", err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// settle lets virtual time pass for gossip probes, and waits until all agents return both instances.
func (r *rollout) settle() {
	r.t.Helper()
	time.Sleep(2 * time.Second)
	for a := range r.names {
		if a != r.broken {
			r.Eventually("both instances are in DNS", func() error { return r.lookup(a, 2) })
		}
	}
}

// expect waits until all agents return n instances, and then requires them in every answer.
func (r *rollout) expect(n int32) {
	r.t.Helper()
	for a := range r.names {
		r.Eventually("all instances are in DNS", func() error { return r.lookup(a, int(n)) })
	}
	r.settle()
	r.least.Store(n)
}

// restart restarts agents one at a time with further settings. Client agents leave, as they do by default.
func (r *rollout) restart(hcl string, agents ...*agenttest.Agent) {
	r.t.Helper()
	for _, a := range agents {
		r.whileStopped(a, func() {}, fragments(hcl)...)
	}
}

// whileStopped restarts an agent with further options, and calls change in between.
func (r *rollout) whileStopped(a *agenttest.Agent, change func(), options ...agenttest.Option) {
	r.t.Helper()
	r.busy[a] <- struct{}{}
	if slices.Contains(r.Servers, a) {
		r.Eventually("a server may fail", func() error {
			var health struct{ FailureTolerance int }
			err := a.GetJSON(r.t.Context(), "/v1/operator/autopilot/health?token="+r.token, &health)
			return integration.Check(err == nil && health.FailureTolerance > 0, "got %+v, %v", health, err)
		})
	} else {
		r.least.Add(-1)
		defer r.least.Add(1)
		time.Sleep(time.Second) // for the lookups that are under way
		r.must(a.Leave(r.t.Context()))
	}
	r.must(a.Stop())
	change()
	a.Renew(append(options, agenttest.Token(r.token))...)
	r.settle()
	<-r.busy[a]
}

// withoutDNS suspends the lookups at an agent until it is repaired.
func (r *rollout) withoutDNS(a *agenttest.Agent) (repaired func()) {
	r.busy[a] <- struct{}{}
	r.broken = a
	return func() {
		r.broken = nil
		r.settle()
		<-r.busy[a]
	}
}

// repair waits until the doctor of a misconfigured agent reports a kind of finding with the given
// remedy. It then restarts the agent with further options, and waits for the finding to disappear.
func (r *rollout) repair(a *agenttest.Agent, kind, remedy string, options ...agenttest.Option) {
	r.t.Helper()
	r.awaitRemedy(a, kind, remedy)
	r.must(a.Leave(r.t.Context()))
	a.Renew(options...)
	r.settle()
	r.awaitAt(a, "", false, kind)
}

func (r *rollout) snapshot(a *agenttest.Agent) string {
	r.t.Helper()
	status, body, err := a.Do(r.t.Context(), http.MethodGet, "/v1/snapshot", nil)
	r.must(integration.Check(err == nil && status == http.StatusOK, "cannot save a snapshot at %s: %d %.300q %v", a.Name, status, body, err))
	return body
}

func (r *rollout) dataDir(a *agenttest.Agent) string {
	c, err := a.Load()
	r.must(err)
	return c.DataDir
}

// dialTLS completes a TLS handshake with a port of an agent.
func (r *rollout) dialTLS(a *agenttest.Agent, port string) {
	r.t.Helper()
	ip, _, _ := net.SplitHostPort(a.HTTP)
	conn, err := a.Dial(r.t.Context(), "tcp", net.JoinHostPort(ip, port))
	r.must(err)
	defer conn.Close()
	config := integration.ClientTLS(r.t, r.ca, nil)
	config.ServerName, config.NextProtos = "localhost", []string{"h2"}
	r.must(tls.Client(conn, config).HandshakeContext(r.t.Context()))
}

// getHTTPS looks the service up at the HTTPS port of an agent. own is the client's certificate, if any.
func (r *rollout) getHTTPS(a *agenttest.Agent, own *certstest.Pair) error {
	ip, _, _ := net.SplitHostPort(a.HTTP)
	transport := &http.Transport{DialContext: a.Dial, TLSClientConfig: integration.ClientTLS(r.t, r.ca, own), DisableKeepAlives: true}
	transport.TLSClientConfig.ServerName = "localhost"
	got, err := integration.Try(r.t.Context(), &http.Client{Transport: transport}, http.MethodGet, "https://"+ip+":8501/v1/health/service/web?token="+r.token, "")
	return integration.Check(err == nil && strings.Contains(got.Body, "192.0.2."), "got %v, %v", got, err)
}

// ownCertificate returns the settings for an agent's certificate from r.ca.
func (r *rollout) ownCertificate(name string) string {
	own := r.ca.Issue(r.t, map[byte]string{'s': "server", 'c': "client"}[name[0]]+".dc1.consul")
	return fmt.Sprintf("tls { defaults { ca_file = %q, cert_file = %q, key_file = %q } }\n", r.ca.Cert, own.Cert, own.Key)
}

// reload reloads all agents with further settings, which last until the next reload or restart.
func (r *rollout) reload(hcl func(*agenttest.Agent) string) {
	r.t.Helper()
	for _, a := range r.Agents() {
		next, err := a.Load(strings.Split(hcl(a), "\n")...)
		if err == nil {
			_, err = a.Reload(next)
		}
		if err != nil {
			r.t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
	r.settle()
}

// certificates returns settings with a new certificate for each agent.
func (r *rollout) certificates(more string, issuer *certstest.Pair, trusted ...*certstest.Pair) func(*agenttest.Agent) string {
	var bundle []byte
	for _, ca := range trusted {
		text, err := os.ReadFile(ca.Cert)
		if err != nil {
			r.t.Fatal(err)
		}
		bundle = append(bundle, text...)
	}
	path := filepath.Join(r.t.TempDir(), "ca.pem")
	if err := os.WriteFile(path, bundle, 0o600); err != nil {
		r.t.Fatal(err)
	}
	return func(a *agenttest.Agent) string {
		name := "client.dc1.consul"
		if slices.Contains(r.Servers, a) {
			name = "server.dc1.consul"
		}
		own := issuer.Issue(r.t, name)
		return fmt.Sprintf("tls { defaults { ca_file = %q, cert_file = %q, key_file = %q } }\n%s", path, own.Cert, own.Key, more)
	}
}

func (r *rollout) send(method, path, body string) {
	r.t.Helper()
	if status, text, err := r.Leader().Do(r.t.Context(), method, path, strings.NewReader(body)); err != nil || status != http.StatusOK {
		r.t.Fatalf("%s %s: %d %s %v", method, path, status, text, err)
	}
}

// await waits until the doctor reports a kind of finding, or no longer does.
func (r *rollout) await(kind string, want bool) {
	r.t.Helper()
	r.awaitAt(nil, "", want, kind)
}

// awaitRemedy waits until an agent's doctor reports a kind of finding whose remedy contains a text.
func (r *rollout) awaitRemedy(a *agenttest.Agent, kind, remedy string) {
	r.t.Helper()
	r.awaitAt(a, remedy, true, kind)
}

// awaitAt waits until the doctor reports all the given kinds of findings if want is set, and
// otherwise none of them. A finding counts only if its fix contains remedy. awaitAt asks agent a,
// or the leader if a is nil. It polls slowly, because each request makes the doctor probe all
// agents.
func (r *rollout) awaitAt(a *agenttest.Agent, remedy string, want bool, kinds ...string) {
	r.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); len(kinds) > 0; time.Sleep(2 * time.Second) {
		at := a
		if at == nil {
			at = r.Leader()
		}
		var d apitype.Diagnosis
		err := at.GetJSON(r.t.Context(), "/v1/operator/doctor", &d)
		found, summaries := map[string]bool{}, ""
		for _, f := range d.Findings {
			found[f.Kind] = found[f.Kind] || strings.Contains(f.Fix, remedy)
			summaries += "\n" + f.Kind + ": " + f.Summary
		}
		if err == nil && !slices.ContainsFunc(kinds, func(kind string) bool { return found[kind] != want }) {
			return
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("%s reports %q with the remedy %q: want %t (%v), got:%s", at.Name, kinds, remedy, want, err, summaries)
		}
	}
}
