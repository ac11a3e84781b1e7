package security_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/internal/integration"
	"github.com/muster-sd/muster/agent/parallel"
	"github.com/muster-sd/muster/api"
)

// The doctor's remedies are followed while clients resolve a service at every agent that is not restarting.
func TestRemediesKeepAServiceInDNS(t *testing.T) {
	parallel.Long(t)
	const (
		root     = integration.ManagementToken
		tokens   = `acl { tokens { initial_management = "` + root + `", agent = "` + root + `", config_file_service_registration = "` + root + `", dns = "` + root + `" } }`
		allowing = "acl { enabled = true }\n" + tokens
		deny     = `acl { default_policy = "deny" }`
		denying  = allowing + "\n" + deny
		verify   = `tls { internal_rpc { verify_outgoing = true, verify_server_hostname = true, verify_incoming = %t } }`
	)
	key := func(n int) string { return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%032d", n)) }
	for name, c := range map[string]struct {
		// all is the configuration of all agents, and odd that of the agents with these names.
		all    string
		odd    map[string]string
		single bool
		// kinds are found before the remedy, and not after it. The ports for agents are loopback ports, and cause none.
		kinds  []string
		follow func(*rollout)
	}{
		"enable gossip encryption and rotate the key": {follow: func(r *rollout) {
			r.restart(fmt.Sprintf("encrypt = %q\nencrypt_verify_outgoing = false\nencrypt_verify_incoming = false", key(1)), r.Agents()...)
			r.restart(`encrypt_verify_outgoing = true`, r.Clients[0])
			r.await("gossip-keys-differ", true)
			r.restart(`encrypt_verify_outgoing = true`, integration.Without(r.Agents(), r.Clients[0])...)
			r.restart(`encrypt_verify_incoming = true`, r.Agents()...)
			for i, method := range []string{http.MethodPost, http.MethodPut, http.MethodDelete} {
				r.send(method, "/v1/operator/keyring", `{"Key": "`+key(2-i/2)+`"}`)
				r.settle()
			}
		}},
		"enable TLS and rotate the CA": {follow: func(r *rollout) {
			old, next := certstest.NewAuthority(r.t, "old"), certstest.NewAuthority(r.t, "new")
			r.reload(r.certificates("", old, old))
			r.reload(r.certificates(fmt.Sprintf(verify, false), old, old))
			strict := fmt.Sprintf(verify, true)
			r.reload(r.certificates(strict, old, old))
			r.reload(r.certificates(strict, old, old, next))
			r.reload(r.certificates(strict, next, old, next))
			r.reload(r.certificates(strict, next, next))
		}},
		"enable ACLs": {all: `addresses { http = "0.0.0.0" }`, kinds: []string{"http-open"}, follow: func(r *rollout) {
			r.restart(`acl { enabled = true }`, r.Agents()...)
			r.send(http.MethodPut, "/v1/acl/bootstrap", `{"BootstrapSecret": "`+root+`"}`)
			r.reload(func(*agenttest.Agent) string { return tokens })
			r.token = root
			r.restart(denying, r.Agents()...)
		}},
		"one server allows": {all: denying, odd: map[string]string{"s3": `acl { default_policy = "allow" }`}, kinds: []string{"acls-differ"}, follow: func(r *rollout) {
			r.restart(deny, r.Servers[2])
		}},
		"one agent has no ACLs": {all: allowing, odd: map[string]string{"c2": `acl { enabled = false }`}, kinds: []string{"acls-differ"}, follow: func(r *rollout) {
			r.restart(allowing, r.Clients[1])
		}},
		"management token by default": {all: denying + "\n" + `acl { tokens { dns = "", default = "` + root + `" } }`, kinds: []string{"open-token"}, follow: func(r *rollout) {
			reader := integration.Grant(r.t, r.Leader(), 1, `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
			r.reload(func(*agenttest.Agent) string { return `acl { tokens { dns = "` + reader + `" } }` })
			r.reload(func(*agenttest.Agent) string { return `acl { tokens { dns = "` + reader + `", default = "" } }` })
		}},
		"domains and quotas differ": {odd: map[string]string{"c2": `domain = "old"`, "s1": `etcd { quota_bytes = 1073741824 }`}, kinds: []string{"domains-differ", "settings-differ"}, follow: func(r *rollout) {
			r.restart("domain = \"consul\"\nalt_domain = \"old\"", r.Clients[1])
			r.restart(`etcd { quota_bytes = 1073741824 }`, r.Servers[1:]...)
		}},
		"one server": {single: true, kinds: []string{"few-servers"}, follow: func(r *rollout) {
			first := r.Servers[0]
			first.JoinVia(r.AddServer("s2"), r.AddServer("s3"))
			r.await("bootstrap", true)
			r.restart(`bootstrap_expect = 3`, first)
			r.await("bootstrap", false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				servers := 3
				if c.single {
					servers = 1
				}
				var token string
				if strings.Contains(c.all, root) {
					token = root
				}
				r := startRollout(t, servers, token, func(name string) []agenttest.Option {
					return fragments(c.all + "\n" + c.odd[name])
				})
				defer r.resolve()()
				for _, kind := range c.kinds {
					r.await(kind, true)
				}
				c.follow(r)
				for _, kind := range append(c.kinds, "gossip-keys-differ", "tls-differs", "node-failed", "server-link") {
					r.await(kind, false)
				}
			})
		})
	}
}

// fragments makes each line a source of its own, so that later lines override earlier ones.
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
	// names has the service's name at each agent. A lookup or a restart holds the agent's entry in busy.
	names map[*agenttest.Agent]string
	busy  map[*agenttest.Agent]chan struct{}
}

func startRollout(t *testing.T, servers int, token string, options func(name string) []agenttest.Option) *rollout {
	r := &rollout{t: t, token: token, names: map[*agenttest.Agent]string{}, busy: map[*agenttest.Agent]chan struct{}{}}
	r.Cluster = agenttest.StartCluster(t, servers, 2, agenttest.Token(token), agenttest.Each(func(name string) []agenttest.Option {
		if n, ok := strings.CutPrefix(name, "c"); ok {
			return append(options(name), agenttest.HCL(`service { name = "web", address = "192.0.2.`+n+`" }`))
		}
		return options(name)
	}))
	for _, a := range r.Agents() {
		c, err := a.Load()
		if err != nil {
			t.Fatal(err)
		}
		r.names[a], r.busy[a] = dns.Fqdn("web.service."+c.Domain), make(chan struct{}, 1)
	}
	r.settle()
	return r
}

func (r *rollout) lookup(a *agenttest.Agent, least int) error {
	reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion(r.names[a], dns.TypeA))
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
				err := r.lookup(a, 1)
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
		r.Eventually("both instances are in DNS", func() error { return r.lookup(a, 2) })
	}
}

// restart restarts agents one at a time with further settings. Client agents leave, as they do by default.
func (r *rollout) restart(hcl string, agents ...*agenttest.Agent) {
	r.t.Helper()
	for _, a := range agents {
		r.busy[a] <- struct{}{}
		if slices.Contains(r.Servers, a) {
			r.Eventually("a server may fail", func() error {
				var health struct{ FailureTolerance int }
				err := a.GetJSON(r.t.Context(), "/v1/operator/autopilot/health?token="+r.token, &health)
				return integration.Check(err == nil && health.FailureTolerance > 0, "got %+v, %v", health, err)
			})
		} else if err := a.Leave(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
		a.Renew(append(fragments(hcl), agenttest.Token(r.token))...)
		r.settle()
		<-r.busy[a]
	}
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
	r.Eventually(fmt.Sprintf("%s is reported: %t", kind, want), func() error {
		var d api.Diagnosis
		err := r.Leader().GetJSON(r.t.Context(), "/v1/operator/doctor", &d)
		found := slices.ContainsFunc(d.Findings, func(f api.Finding) bool { return f.Kind == kind })
		return integration.Check(err == nil && found == want, "got %+v, %v", d.Findings, err)
	})
}
