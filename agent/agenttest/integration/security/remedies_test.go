package security_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	root     = integration.ManagementToken
	tokens   = `acl { tokens { initial_management = "` + root + `", agent = "` + root + `", config_file_service_registration = "` + root + `", dns = "` + root + `" } }`
	allowing = "acl { enabled = true }\n" + tokens
	deny     = `acl { default_policy = "deny" }, encrypt_verify_incoming = false` // most clusters here have no gossip key
	denying  = allowing + "\n" + deny
	verify   = `tls { internal_rpc { verify_outgoing = true, verify_server_hostname = true, verify_incoming = %t } }`
	exposed  = `client_addr = "0.0.0.0"`
	https    = "\nports { https = 8501 }"
	// protocols enables the etcd, ZooKeeper and xDS ports. Use it only for servers, because a
	// client agent would relay through real sockets.
	protocols = `ports { etcd = 2379, zookeeper = 2181, xds = 8502 }`
)

func gossipKey(n int) string { return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%032d", n)) }

// TestRemediesKeepAServiceInDNS applies the fixes that the doctor recommends, while clients resolve
// a service at every agent that is not restarting.
func TestRemediesKeepAServiceInDNS(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("its clusters take minutes under the race detector; run it without -short")
	}
	for name, c := range map[string]struct {
		// all is the configuration of all agents. odd holds the configuration of individual agents,
		// by name.
		all    string
		odd    map[string]string
		single bool
		// own returns further options for each agent.
		own func(r *rollout, name string) []agenttest.Option
		// kinds lists the kinds of findings that the doctor must report before the remedy is
		// applied, and must not report afterwards.
		kinds  []string
		follow func(*rollout)
	}{
		"enable gossip encryption and rotate the key": {kinds: []string{"gossip-unencrypted"}, follow: func(r *rollout) {
			r.restart(fmt.Sprintf("encrypt = %q\nencrypt_verify_outgoing = false\nencrypt_verify_incoming = false", gossipKey(1)), r.Agents()...)
			r.restart(`encrypt_verify_outgoing = true`, r.Clients[0])
			r.await("gossip-keys-differ", true)
			r.restart(`encrypt_verify_outgoing = true`, integration.Without(r.Agents(), r.Clients[0])...)
			r.restart(`encrypt_verify_incoming = true`, r.Agents()...)
			for i, method := range []string{http.MethodPost, http.MethodPut, http.MethodDelete} {
				r.send(method, "/v1/operator/keyring", `{"Key": "`+gossipKey(2-i/2)+`"}`)
				r.settle()
			}
		}},
		"enable TLS and rotate the CA": {kinds: []string{"server-port-open"}, follow: func(r *rollout) {
			old, next := certstest.NewAuthority(r.t, "old"), certstest.NewAuthority(r.t, "new")
			r.reload(r.certificates("", old, old))
			r.reload(r.certificates(fmt.Sprintf(verify, false), old, old))
			strict := fmt.Sprintf(verify, true)
			r.reload(r.certificates(strict, old, old))
			r.reload(r.certificates(strict, old, old, next))
			r.reload(r.certificates(strict, next, old, next))
			r.reload(r.certificates(strict, next, next))
		}},
		"enable ACLs": {all: exposed, own: openServers, kinds: []string{"http-open", "https-open", "etcd-open", "zookeeper-open", "auto-encrypt-open"}, follow: func(r *rollout) {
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
			first.JoinVia(r.AddServer("s2", host("s2")), r.AddServer("s3", host("s3")))
			r.await("bootstrap", true)
			r.restart(`bootstrap_expect = 3`, first)
			r.await("bootstrap", false)
		}},
		"encrypt the client ports": {all: denying, odd: map[string]string{"s1": exposed + "\n" + protocols, "c1": exposed},
			kinds: []string{"http-plaintext", "etcd-plaintext", "zookeeper-plaintext", "xds-plaintext"}, follow: encryptClientPorts},
		"close the API without ACLs": {odd: map[string]string{"s1": exposed + https, "c1": exposed + https}, kinds: []string{"http-open", "https-open"}, follow: closeAPI,
			own: func(r *rollout, name string) []agenttest.Option { return fragments(r.ownCertificate(name)) }},
		"auto_encrypt and key lists differ": {all: denying, own: automaticCertificates, follow: alignServers},
		"replication differs": {all: denying + "\n" + `primary_datacenter = "dc1", acl { tokens { replication = "` + root + `" } }`,
			odd: map[string]string{"s1": `acl { enable_token_replication = true }`}, own: inSecondary, kinds: []string{"acls-differ"}, follow: alignReplication},
		"replace tokens":     {all: denying + "\n" + `acl { token_ttl = "1s" }`, follow: replaceTokens},
		"agents cannot join": {all: fmt.Sprintf("encrypt = %q", gossipKey(1)), follow: repairJoins},
		"addresses":          {all: `serf_lan_allowed_cidrs = ["198.51.100.0/24"]`, follow: correctAddresses},
		"data directories":   {follow: replaceDataDirs},
		"restore":            {single: true, all: `dns_config { udp_answer_limit = 4 }`, follow: restoreSnapshot},
		"shared node":        {follow: shareNode},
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
				r := newRollout(t, token)
				r.start(servers, func(name string) []agenttest.Option {
					options := fragments(c.all + "\n" + c.odd[name])
					if c.own != nil {
						options = append(options, c.own(r, name)...)
					}
					return options
				})
				defer r.resolve()()
				r.awaitAt(nil, "", true, c.kinds...)
				c.follow(r)
				r.awaitAt(nil, "", false, append(c.kinds, "gossip-keys-differ", "tls-differs", "node-failed", "server-link")...)
			})
		})
	}
}

func openServers(r *rollout, name string) []agenttest.Option {
	if name[0] != 's' {
		return nil
	}
	return fragments(r.ownCertificate(name) + protocols + "\nports { https = 8501 }\nauto_encrypt { allow_tls = true }")
}

func encryptClientPorts(r *rollout) {
	server, client := r.Servers[0], r.Clients[0]
	r.restart(r.ownCertificate(server.Name)+"ports { https = 8501 }\ntls { etcd { enabled = true }, zookeeper { enabled = true }, xds { enabled = true } }", server)
	for _, port := range []string{"2379", "2181", "8502"} {
		r.dialTLS(server, port)
	}
	r.restart(r.ownCertificate(client.Name)+"ports { https = 8501 }", client)
	r.await("http-plaintext", true)
	for _, a := range []*agenttest.Agent{server, client} {
		r.must(r.getHTTPS(a, nil))
		r.restart(`addresses { http = "127.0.0.1" }`, a)
		r.must(r.getHTTPS(a, nil))
	}
}

func closeAPI(r *rollout) {
	own := r.ca.Issue(r.t, "app")
	for _, a := range []*agenttest.Agent{r.Servers[0], r.Clients[0]} {
		r.must(r.getHTTPS(a, own))
		r.restart("addresses { http = \"127.0.0.1\" }\ntls { https { verify_incoming = true } }", a)
		r.must(r.getHTTPS(a, own))
		if r.getHTTPS(a, nil) == nil {
			r.t.Errorf("%s serves a client that has no certificate", a.Name)
		}
	}
}

func automaticCertificates(r *rollout, name string) []agenttest.Option {
	if name[0] == 's' {
		return fragments(r.ownCertificate(name) + fmt.Sprintf(verify, true) + "\nauto_encrypt { allow_tls = true }")
	}
	return fragments(fmt.Sprintf("auto_encrypt { tls = true }\ntls { defaults { ca_file = %q } }", r.ca.Cert))
}

func alignServers(r *rollout) {
	odd := r.Followers()[0]
	r.restart("auto_encrypt { allow_tls = false }\nacl { enable_key_list_policy = true }", odd)
	r.awaitRemedy(nil, "tls-differs", "auto_encrypt")
	r.awaitRemedy(nil, "acls-differ", "key list")
	r.restart(`auto_encrypt { allow_tls = true }`, odd)
	r.restart(`acl { enable_key_list_policy = true }`, integration.Without(r.Servers, odd)...)
	r.await("acls-differ", false)
}

// inSecondary puts an agent in dc2. It starts the primary datacenter along with the first server.
func inSecondary(r *rollout, name string) []agenttest.Option {
	options := []agenttest.Option{agenttest.Datacenter("dc2")}
	if name == "s1" {
		r.primary = agenttest.StartCluster(r.t, 1, 0, append(fragments(denying), agenttest.Token(root), agenttest.Datacenter("dc1"), host("x1"))...).Servers[0]
	}
	if name[0] == 's' {
		options = append(options, agenttest.HCL(fmt.Sprintf(`retry_join_wan = [%q]`, r.primary.WANAddr())))
	}
	return options
}

func alignReplication(r *rollout) {
	r.restart(`acl { enable_token_replication = true }`, r.Servers[1:]...)
	r.await("acls-differ", false)
	odd := r.Followers()[0]
	r.restart(`primary_datacenter = "dc2"`, odd)
	r.awaitRemedy(nil, "acls-differ", "source of ACLs")
	r.restart(`primary_datacenter = "dc1"`, odd)
	r.await("replication", false)
}

func replaceTokens(r *rollout) {
	const (
		forDNS   = `"TemplatedPolicies": [{"TemplateName": "builtin/dns"}]`
		forAgent = `"NodeIdentities": [{"NodeName": "c1", "Datacenter": "dc1"}]`
		forDB    = `"ServiceIdentities": [{"ServiceName": "db"}]`
	)
	c1, created := r.Clients[0], 0
	create := func(fields string) string {
		created++
		r.send(http.MethodPut, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %[1]q, %s}`, integration.UUID(created), fields))
		return integration.UUID(created)
	}
	remove := func(secrets ...string) {
		for _, secret := range secrets {
			r.send(http.MethodDelete, "/v1/acl/token/"+secret, "")
		}
		r.settle()
	}
	var agent, dns, implicit, db string
	reload := func() {
		integration.Reload(r.t, c1, fmt.Sprintf(`acl { tokens { agent = %q, dns = %q, default = %q } }, service { name = "db", token = %q }`, agent, dns, implicit, db))
		r.settle()
	}
	await := func(want bool, kinds ...string) {
		r.t.Helper()
		r.awaitAt(nil, "", want, kinds...)
	}

	const expiring = `, "ExpirationTTL": "50m"`
	agent, dns, implicit, db = create(forAgent+expiring), create(forDNS+expiring), create(forDNS+expiring), create(forDB)
	reload()
	await(true, "token-expires")
	old := []string{agent, dns, implicit}
	agent, dns, implicit = create(forAgent), create(forDNS), create(forDNS)
	reload()
	remove(old...)
	await(false, "token-expires")

	invalid := []string{"agent-token-invalid", "default-token", "service-token"}
	remove(agent, implicit, db)
	await(true, invalid...)
	agent, implicit, db = create(forAgent), "", create(forDB)
	reload()
	await(false, invalid...)

	agent = create(forDB)
	reload()
	await(true, "agent-token")
	agent = create(forAgent)
	reload()
	await(false, "agent-token")

	for _, fault := range []struct {
		kind  string
		cause func()
	}{
		{"dns-token-invalid", func() { remove(dns) }},
		{"dns-token-blind", func() { dns = integration.Grant(r.t, r.Leader(), 100, `key "a" { policy = "read" }`) }},
		{"dns-token", func() {
			dns = integration.Grant(r.t, r.Leader(), 101, `service "db" { policy = "read" } node_prefix "" { policy = "read" }`)
		}},
	} {
		repaired := r.withoutDNS(c1)
		fault.cause()
		reload()
		await(true, fault.kind)
		dns = create(forDNS)
		reload()
		repaired()
		await(false, fault.kind)
	}
}

func repairJoins(r *rollout) {
	const kind = "cannot-join"
	key := fmt.Sprintf("encrypt = %q", gossipKey(1))
	start := func(name, hcl string, options ...agenttest.Option) *agenttest.Agent {
		return r.StartClients(name+"-", 1, append(append(fragments(key+"\n"+hcl), host(name)), options...)...)[0]
	}

	a := start("x1", fmt.Sprintf("encrypt = %q", gossipKey(2)))
	r.awaitRemedy(nil, kind, "serf/local.keyring")
	r.must(os.RemoveAll(filepath.Join(r.dataDir(a), "serf", "local.keyring")))
	r.repair(a, kind, "serf/local.keyring", agenttest.HCL(key))

	r.repair(start("x2", `datacenter = "other"`), kind, "correct the datacenter", agenttest.HCL(`datacenter = "dc1"`))

	// Start agents that copy another agent's name or node ID, and repair them. The original agents
	// have the instances, which must stay in DNS when the copies depart.
	r.repair(start("x3", `node_name = "c1"`), kind, "its own node_name", agenttest.HCL(`node_name = "x3-1"`))
	r.repair(start("x4", fmt.Sprintf("node_id = %q", r.Clients[1].NodeID())), kind, "the original of a clone",
		agenttest.OnDisk(filepath.Join(r.spare, "copy")), agenttest.HCL(fmt.Sprintf("node_id = %q", integration.UUID(1))))

	a = agenttest.StartCluster(r.t, 1, 0, agenttest.HCL(key), host("x5")).Servers[0]
	r.must(a.Stop())
	a.Rename("x5")
	a.JoinVia(r.Servers...)
	a.Rerun()
	r.awaitRemedy(a, kind, "Keep the cluster that has your data")
	r.snapshot(a)
	r.repair(a, kind, "Keep the cluster that has your data", agenttest.OnDisk(filepath.Join(r.spare, "stranger")), agenttest.HCL(`bootstrap_expect = 3`))
	r.await(kind, false)
}

func correctAddresses(r *rollout) {
	members := r.Agents()
	r.least.Store(1) // an agent that reaches only some members may wrongly suspect one
	outside := r.StartClients("outside", 1, agenttest.Address("203.0.113.1"))[0]
	r.awaitRemedy(nil, "cannot-join", "Add its network")
	r.restart(`serf_lan_allowed_cidrs = ["198.51.100.0/24", "203.0.113.0/24"]`, members...)
	r.await("cannot-join", false)
	r.Eventually("the new agent resolves the service", func() error { return r.lookupName(outside, r.names[members[0]], 2) })

	hidden := r.StartClients("hidden", 1, host("x1"), agenttest.HCL(`advertise_addr = "198.51.100.99"`))[0]
	r.awaitRemedy(nil, "wrong-advertise-address", "Set advertise_addr")
	r.must(hidden.Leave(r.t.Context()))
	hidden.Renew(agenttest.HCL(`advertise_addr = "198.51.100.31"`))
	r.settle()
	r.await("wrong-advertise-address", false)

	// Restart a healthy client agent and the leader at new addresses, which is the doctor's remedy
	// for a lost address.
	r.expect(2)
	r.whileStopped(r.Clients[0], func() {}, host("x2"))
	awaitNewAddress(r, r.Clients[0])
	r.whileStopped(r.Leader(), func() {}, host("x3"))
}

// awaitNewAddress waits until every server lists an agent as alive at its current address. A server
// that has missed the agent's departure first needs a few seconds to find the old address dead. If
// that server became the leader in the meantime, it would remove the agent's instances.
func awaitNewAddress(r *rollout, moved *agenttest.Agent) {
	type member struct {
		Name, Addr string
		Status     int
	}
	var self struct{ Member member }
	r.must(moved.GetJSON(r.t.Context(), "/v1/agent/self", &self))
	for _, server := range r.Servers {
		r.Eventually("the server knows the new address", func() error {
			var members []member
			err := server.GetJSON(r.t.Context(), "/v1/agent/members", &members)
			return integration.Check(err == nil && slices.Contains(members, self.Member), "got %+v, %v", members, err)
		})
	}
}

func replaceDataDirs(r *rollout) {
	leader := r.Leader()
	from, to := r.dataDir(leader), filepath.Join(r.spare, "moved")
	r.whileStopped(leader, func() { r.must(os.Rename(from, to)) }, agenttest.OnDisk(to))

	for _, a := range []*agenttest.Agent{r.Leader(), r.Clients[0]} {
		dir := r.dataDir(a)
		r.must(os.RemoveAll(dir))
		r.await("data-gone", true)
		r.snapshot(a)
		if slices.Contains(r.Servers, a) {
			a.JoinVia(integration.Without(r.Servers, a)...)
		}
		r.whileStopped(a, func() { r.must(os.RemoveAll(dir)) })
		r.await("data-gone", false)
	}
	demoted := r.Followers()[0]
	r.restart("server = false\nbootstrap_expect = 0", demoted)
	repaired := r.withoutDNS(demoted)
	r.await("former-server", true)
	demoted.Renew(fragments("server = true\nbootstrap_expect = 3")...)
	repaired()
	r.awaitAt(nil, "", false, "former-server", "few-servers", "server-not-voter", "quorum-at-risk")
}

// externalWeb registers an instance directly in the catalog, so no agent would register it again if
// it were lost.
const externalWeb = `{"Node": "external", "Address": "192.0.2.3", "Service": {"Service": "web"}}`

func restoreSnapshot(r *rollout) {
	server := r.Servers[0]
	r.send(http.MethodPut, "/v1/catalog/register", externalWeb)
	snapshot := r.snapshot(server)
	r.Clients[0].Put(r.t, integration.RegisterPath, integration.WebInstance(4, `"TTL": "1h", "Status": "passing"`)) // the snapshot lacks it
	r.expect(4)

	repaired := r.withoutDNS(server)
	r.must(server.Stop())
	server.Wipe()
	server.JoinVia(r.Clients...)
	server.Rerun()
	r.awaitRemedy(nil, "cache-held", "restore a snapshot")
	r.send(http.MethodPut, "/v1/snapshot", snapshot)
	repaired()
	r.await("cache-held", false)
}

func shareNode(r *rollout) {
	r.Servers[0].Put(r.t, integration.RegisterPath, integration.WebInstance(3, `"TTL": "1h", "Status": "passing"`))
	r.expect(3)
	r.awaitRemedy(nil, "not-shared", "shared_node")
	for _, a := range r.Servers {
		integration.Reload(r.t, a, integration.SharedApps)
		r.settle()
	}
	r.await("not-shared", false)

	a := r.StartClients("x", 1, host("x1"), agenttest.HCL(`node_name = "apps"`))[0]
	r.repair(a, "shared-node-name", "another node_name", agenttest.HCL(`node_name = "x1"`))
}
