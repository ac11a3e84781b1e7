package e2e

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// faultyCluster is a cluster in which a fault is injected at the agent host, and the operator's
// commands run at the agent observer.
type faultyCluster struct {
	*netnsCluster
	host, observer *proctest.Agent
}

const statusToken, unknownToken = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002"

// A planting is one step in injecting a fault.
type planting func(*faultyCluster)

// hostRuns runs a script in the host's network namespace and directory.
func hostRuns(script string) planting {
	return func(x *faultyCluster) {
		ip(x.t, "netns", "exec", x.links[x.host].namespace, "env", "-C", x.host.Dir, fmt.Sprint("PID=", x.host.Pid()), "sh", "-ec", script)
	}
}

func hostDrops(hook, match string) planting {
	return hostRuns("nft 'add table ip t; add chain ip t c { type filter hook " + hook + " priority 0; }; add rule ip t c " + match + " drop'")
}

func hostRestartsWith(hcl string) planting {
	return func(x *faultyCluster) {
		x.host.Stop(x.t, syscall.SIGTERM)
		x.host.Flags = []string{"-hcl=" + hcl}
		x.host.Start(x.t)
	}
}

func hostGets(request, body string) planting {
	return func(x *faultyCluster) {
		eventually(x.t, netnsLimit, request, func(ctx context.Context) error {
			_, err := requestAs(ctx, x.host, statusToken, request, body)
			return err
		})
	}
}

// hostHasCertificate installs a certificate for HTTPS, and then deletes its key if that is wanted.
func hostHasCertificate(validity time.Duration, deleteKey bool) planting {
	return func(x *faultyCluster) {
		pair := certstest.NewAuthority(x.t, "ca").Issue(x.t, "host", certstest.Until(time.Now().Add(validity)))
		hostRestartsWith(fmt.Sprintf("tls { https { cert_file = %q key_file = %q } }", pair.Cert, pair.Key))(x)
		if hostGets("GET /v1/agent/self", "")(x); deleteKey {
			hostRuns("rm " + pair.Key)(x)
		}
	}
}

func hostFillsItsDisk(x *faultyCluster) {
	x.host.Stop(x.t, syscall.SIGTERM)
	x.host.Wrapper = append(x.host.Wrapper, "sh", "-ec", `cd "$0"; cp -a data old; mount -t tmpfs -o size=400m,mode=700 none data; cp -a old/. data; exec "$@"`, x.host.Dir)
	x.host.Start(x.t)
	x.AwaitHealthy(x.t)
	hostRuns("! cat /dev/zero > /proc/$PID/cwd/data/filler")(x)
}

func hostDies(x *faultyCluster) { x.host.Kill(x.t) }

// hostGetsMany sends 100 requests to the faulty host's agent. In each, NUMBER is replaced with a
// counter, and DATA with 400 kB of text. Errors are ignored, because the agent may refuse the later
// requests.
func hostGetsMany(request, body string) planting {
	return func(x *faultyCluster) {
		for i := range 100 {
			fill := strings.NewReplacer("NUMBER", fmt.Sprint(i), "DATA", strings.Repeat("x", 400_000)).Replace
			_, _ = requestAs(x.t.Context(), x.host, statusToken, fill(request), fill(body))
		}
	}
}

func hostCallsEtcd(path, body string) planting {
	return hostRuns(fmt.Sprintf("curl -sSf --retry 30 --retry-delay 1 --retry-all-errors -H 'Authorization: %s' -d '%s' http://127.0.0.1:2379/v3/%s", statusToken, body, path))
}

// The first screen of "muster status" reports each kind of error that "muster doctor" detects, even
// when the fault is on another host.
func TestNetnsStatusNamesEveryError(t *testing.T) {
	const register, lateToken = "PUT /v1/agent/service/register", `{"AccessorID": "11111111-2222-4333-8444-000000000003", "SecretID": "` + unknownToken + `", "Policies": [{"Name": "global-management"}]}`
	const client, server, onlyServer = 0, 1, 2 // the role of the host
	createToken, deleteToken := hostGets("PUT /v1/acl/token", lateToken), hostGets("DELETE /v1/acl/token/11111111-2222-4333-8444-000000000003", "")
	setToken := func(kind, secret string) planting {
		return hostGets("PUT /v1/agent/token/"+kind, `{"Token": "`+secret+`"}`)
	}
	bulkyCheck := `{"TTL": "1h", "Status": "passing", "Notes": "` + strings.Repeat("x", 4000) + `"}`
	hasDNS, up := hostRestartsWith("ports { dns = 8600 }"), hostGets("PUT /v1/kv/up", "")
	shares := func(x *faultyCluster) {
		hostRestartsWith(`shared_node = "apps"`)(x)
		x.awaitOutput("apps", 0, "catalog", "nodes")
	}
	for _, c := range []struct {
		kind  string
		role  int
		steps []planting
		want  string // a regular expression; HOST is the host's name
	}{
		{"disk-full", server, []planting{hostFillsItsDisk}, `(?s)HOST has a full disk.*\n1 fault needs`},
		{"unwritable", client, []planting{hostRuns("rm -r data/services")}, "HOST cannot write"},
		{"data-gone", client, []planting{hostRuns("rm data/format")}, "HOST has lost its data"},
		{"files-out", client, []planting{hostRuns("prlimit --pid $PID --nofile=25")}, "HOST has reached its limit of open files"},
		{"config-invalid", client, []planting{hostRuns("echo typo >> agent.hcl")}, "HOST has an invalid configuration"},
		{"cert-files", client, []planting{hostHasCertificate(365*24*time.Hour, true)}, `(?s)HOST cannot load its TLS files.*\n1 fault needs`},
		{"certificate-expired", client, []planting{hostHasCertificate(15*time.Second, false)}, "on HOST expired"},
		{"audit-lost", client, []planting{hostRestartsWith(`audit_file = "/dev/full"`), up}, "HOST is losing audit records"},
		{"agent-token", client, []planting{setToken("agent", "anonymous")}, "HOST has no agent token"},
		{"agent-token-invalid", client, []planting{setToken("agent", unknownToken)}, "agent token of HOST is invalid"},
		{"default-token", client, []planting{setToken("default", unknownToken)}, "HOST has an invalid acl.tokens.default"},
		{"dns-token-invalid", client, []planting{hasDNS, setToken("dns", unknownToken)}, "DNS token of HOST is invalid"},
		{"service-token", client, []planting{createToken, hostGets(register+"?token="+unknownToken, `{"Name": "web"}`), deleteToken}, "HOST has no valid token.*web"},
		{"registration-rejected", client, []planting{hostRestartsWith(`service { name = "web" }`)}, `rejected.*"web" on HOST`},
		{"acls-differ", client, []planting{hostRestartsWith(`acl { default_policy = "allow" }`)}, "On HOST, acl.default_policy is allow"},
		{"dns-port", client, []planting{hasDNS, hostDrops("input", "udp dport 8600")}, "HOST gets no answer from its own DNS port"},
		{"no-server", client, []planting{hostDrops("output", "tcp dport 8300")}, "HOST cannot use any server"},
		{"cannot-join", client, []planting{hostRestartsWith(`encrypt = "bmV3IGV4YW1wbGUga2V5IQ=="`)}, "HOST.* cannot join"},
		{"wrong-advertise-address", client, []planting{hostRestartsWith(`bind_addr = "0.0.0.0" advertise_addr = "10.99.0.99"`)}, "HOST advertises the address"},
		{"address-gone", client, []planting{hostRuns("ip address flush dev eth0")}, "Down: HOST"}, // it cannot report its fault
		{"node-failed", client, []planting{hostGets(register, `{"Name": "web"}`), hostDies}, "node HOST is down"},
		{"service-down", client, []planting{hostGets(register, `{"Name": "web", "Check": {"TTL": "1s"}}`)}, "web +0 of 1.* fails"},
		{"service-missing", client, []planting{hostGets(register, `{"Name": "gone"}`), hostGets("PUT /v1/agent/service/deregister/gone", "")}, "WARNING: Service gone has lost its last instance"},
		{"registration-memory", client, []planting{hostGetsMany(register, `{"Name": "sNUMBER", "Checks": [`+strings.Repeat(bulkyCheck+",", 30)+bulkyCheck+`]}`), hostRestartsWith("limits { memory_bytes = 80000000 }")}, "ERROR: The registrations on HOST"},
		{"server-link", server, []planting{hostDrops("input", "tcp dport 8300")}, "HOST .*fails on server port"},
		{"server-silent", server, []planting{hostDies}, "(?s)HOST.*Failure tolerance: 0"},
		{"server-stuck", server, []planting{hostRuns("prlimit --pid $PID --fsize=5000")}, "(?s)HOST is stuck.*Failure tolerance: 0"},
		{"no-leader", server, []planting{hostDies, func(x *faultyCluster) { x.Followers(x.host, x.observer)[0].Kill(x.t) }}, "There is no leader"},
		{"shared-node-down", server, []planting{shares, hostGets(register, `{"Name": "web", "Address": "10.99.0.50"}`), hostDies}, "shared node apps are down"},
		{"shared-node-member", onlyServer, []planting{hostRestartsWith(`shared_node = "c1"`)}, "HOST cannot be a member"},
		{"shared-node-name", onlyServer, []planting{shares, func(x *faultyCluster) {
			x.host, x.observer = x.observer, x.host
			hostRestartsWith(`node_name = "apps"`)(x)
		}}, "has the name of the shared node apps"},
		{"data-memory", onlyServer, []planting{hostGetsMany("PUT /v1/kv/NUMBER", "DATA"), hostRestartsWith("limits { memory_bytes = 150000000 }")}, "ERROR: The data on server HOST"},
		{"etcd-alarm", onlyServer, []planting{hostRestartsWith("ports { etcd = 2379 }"), hostCallsEtcd("maintenance/alarm", `{"action": "ACTIVATE", "memberID": "1", "alarm": "NOSPACE"}`)}, "NOSPACE alarm"},
		{"quota", onlyServer, []planting{hostRestartsWith("ports { etcd = 2379 }"), hostCallsEtcd("kv/put", `{"key": "YQ=="}`), hostRestartsWith("ports { etcd = 2379 } etcd { quota_bytes = 1 }"), hostCallsEtcd("kv/deleterange", `{"key": "YQ=="}`)}, "ERROR: The etcd store takes"},
		{"bridge-frozen", client, []planting{createToken, hostGets("PUT /v1/bridge/spring", `{"Token": "`+unknownToken+`", "Format": "curator", "Path": "/services"}`), deleteToken}, "Bridge spring is frozen"},
		{"replication", onlyServer, []planting{hostRestartsWith(`primary_datacenter = "dc2" acl { enable_token_replication = true tokens { replication = "` + statusToken + `" } }`)}, "HOST cannot replicate ACLs"},
	} {
		t.Run(c.kind, func(t *testing.T) {
			t.Parallel()
			network, _ := newTUNNetwork(t)
			servers, clients := 1, 1
			if c.role == server {
				servers, clients = 3, 0
			}
			x := &faultyCluster{netnsCluster: newNetnsCluster(t, network, "", 1, servers, clients)}
			x.HCL += fmt.Sprintf("\n"+`encrypt_verify_incoming = false, acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q dns = %[1]q } }`, statusToken)
			for _, a := range x.Agents() {
				a.Token = statusToken
			}
			x.Start(t)
			x.observer = x.Leader(t)
			if x.host = append(x.Followers(x.observer), x.Clients...)[0]; c.role == onlyServer {
				x.host, x.observer = x.observer, x.host
			}
			for _, step := range c.steps {
				step(x)
			}
			code := 2
			if strings.HasPrefix(c.want, "WARNING") {
				code = 0
			}
			x.awaitOutput(strings.ReplaceAll(c.want, "HOST", x.host.Name), code, "status")
		})
	}
}

// awaitOutput waits for the exit code and the first screen of a command at the observer. Meanwhile, a client writes a key
// and looks up the service "gone".
func (x *faultyCluster) awaitOutput(want string, code int, args ...string) {
	x.t.Helper()
	tick := time.Tick(time.Second)
	eventually(x.t, 90*time.Second, want, func(ctx context.Context) error {
		<-tick
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _ = requestAs(ctx, x.observer, statusToken, "GET /v1/health/service/gone", "")
		_, _ = requestAs(ctx, x.observer, statusToken, "PUT /v1/kv/load", strings.Repeat(time.Now().String(), 100))
		got := runMuster(x.t, append(args, "-http-addr="+x.observer.Address(), "-token="+statusToken)...)
		lines := strings.Split(got.Out, "\n")
		if got.Code != code || !regexp.MustCompile(want).MatchString(strings.Join(lines[:min(len(lines), 24)], "\n")) || strings.Contains(got.Out, "Nothing needs") {
			return fmt.Errorf("%+v", got)
		}
		x.t.Log(got.Out)
		return nil
	})
}
