package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// joinedCluster is a datacenter whose hosts were set up with "setup join". Host N has the address
// 127.0.0.N, and all hosts use the same ports.
type joinedCluster struct {
	*testing.T
	dir   string // has the files of "setup init"
	ports proctest.Ports
	https int
	hosts map[int]*joinedHost
}

type joinedHost struct {
	*proctest.Agent
	secret string
	flags  []string // for "setup join"
}

// newJoinedCluster generates the secrets for servers on the given hosts.
func newJoinedCluster(t *testing.T, servers ...int) *joinedCluster {
	testenv.RequireLinux(t, "additional loopback addresses")
	testenv.Long(t)
	t.Parallel()
	c := &joinedCluster{T: t, dir: t.TempDir(), ports: proctest.FreePorts(t), https: proctest.FreePorts(t).HTTP, hosts: map[int]*joinedHost{}}
	c.init("dc1", servers...)
	return c
}

func (c *joinedCluster) init(datacenter string, servers ...int) {
	c.Helper()
	command := exec.Command(binary(c), "setup", "init", "-datacenter="+datacenter)
	for _, n := range servers {
		command.Args = append(command.Args, fmt.Sprintf("127.0.0.%d:%d", n, c.ports.LAN))
	}
	command.Dir = c.dir
	if got := resultOf(c, command); got.Code != 0 {
		c.Fatalf("%+v", got)
	}
}

// another returns a cluster with the same ports and new secrets.
func (c *joinedCluster) another(datacenter string, servers ...int) *joinedCluster {
	other := &joinedCluster{T: c.T, dir: c.TempDir(), ports: c.ports, https: c.https, hosts: map[int]*joinedHost{}}
	other.init(datacenter, servers...)
	return other
}

// configure sets up host n with a secret, without starting its agent.
func (c *joinedCluster) configure(n int, secret string, flags ...string) *joinedHost {
	c.Helper()
	config := &proctest.Config{Name: fmt.Sprint("host-", n), Dir: c.TempDir(), IP: fmt.Sprint("127.0.0.", n), Ports: c.ports}
	config.Flags = []string{"-config-dir=" + filepath.Join(config.Dir, "config")}
	h := &joinedHost{&proctest.Agent{Config: config}, secret, flags}
	c.setUp(h)
	if secret == "server.secret" {
		c.write(filepath.Join(config.Dir, "config/ports.hcl"), fmt.Sprintf("ports { https = %d }", c.https))
	}
	c.write(filepath.Join(config.Dir, "config/site.hcl"), fmt.Sprintf(`data_dir = %q client_addr = %q retry_interval = "1s" %s
		autopilot { server_stabilization_time = "1s" }`, config.DataDir(), config.IP, c.ports.HCL()))
	c.write(config.File(), "")
	c.hosts[n] = h
	return h
}

func (c *joinedCluster) setUp(h *joinedHost) {
	c.Helper()
	args := slices.Concat([]string{"setup", "join", "-node=" + h.Name, "-bind=" + h.IP, h.Flags[0]}, h.flags, []string{filepath.Join(c.dir, h.secret)})
	if got := runMuster(c, args...); got.Code != 0 {
		c.Fatalf("%+v", got)
	}
}

// join sets up host n, and starts its agent.
func (c *joinedCluster) join(n int, secret string, flags ...string) *joinedHost {
	c.Helper()
	h := c.configure(n, secret, flags...)
	h.Start(c)
	return h
}

func (c *joinedCluster) write(path, text string) {
	c.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.Fatal(err)
	}
}

// field returns a field of the servers' secret.
func (c *joinedCluster) field(name string) string { return c.fields("server.secret")[name].(string) }

func (c *joinedCluster) fields(secret string) (fields map[string]any) {
	c.Helper()
	if err := json.Unmarshal([]byte(readPage(c.T, filepath.Join(c.dir, secret))), &fields); err != nil {
		c.Fatal(err)
	}
	return fields
}

// edit changes a field in each of the two secrets that has it.
func (c *joinedCluster) edit(name string, value any) {
	for _, secret := range []string{"server.secret", "client.secret"} {
		if fields := c.fields(secret); fields[name] != nil {
			fields[name] = value
			text, _ := json.Marshal(fields)
			c.write(filepath.Join(c.dir, secret), string(text))
		}
	}
}

// publish repeats the setup of every host, and reloads its agent.
func (c *joinedCluster) publish() {
	c.Helper()
	for _, n := range slices.Sorted(maps.Keys(c.hosts)) {
		h := c.hosts[n]
		c.setUp(h)
		c.must(n, "reload")
	}
}

// run runs a command with the management token at the agent of host n.
func (c *joinedCluster) run(n int, args ...string) clitest.Result {
	command := exec.Command(binary(c), args...)
	command.Dir = c.dir
	command.Env = append(os.Environ(), "MUSTER_HTTP_ADDR="+c.hosts[n].Address(), "MUSTER_HTTP_TOKEN_FILE=root.token")
	return resultOf(c, command)
}

func (c *joinedCluster) must(n int, args ...string) string {
	c.Helper()
	got := c.run(n, args...)
	if got.Code != 0 {
		c.Fatalf("%q at host %d: %+v", args, n, got)
	}
	return got.Out
}

// await repeats a command until it succeeds, and its output has count copies of want.
func (c *joinedCluster) await(n int, want string, count int, args ...string) {
	c.Helper()
	eventually(c, tourLimit, fmt.Sprintf("%q at host %d prints %q %d times", args, n, want, count), func(context.Context) error {
		if got := c.run(n, args...); got.Code != 0 || strings.Count(got.Out, want) != count {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

func (c *joinedCluster) awaitVoters(n, count int) {
	c.Helper()
	c.await(n, " true ", count, "operator", "raft", "list-peers")
}

// token runs "acl token" at host n, and returns the token that it prints.
func (c *joinedCluster) token(n int, args ...string) (token struct{ AccessorID, SecretID string }) {
	c.Helper()
	if err := json.Unmarshal([]byte(c.must(n, slices.Concat([]string{"acl", "token"}, args, []string{"-format=json"})...)), &token); err != nil {
		c.Fatal(err)
	}
	return token
}

// awaitDNS waits until the DNS server of host n returns the addresses of exactly the given hosts.
func (c *joinedCluster) awaitDNS(n int, name string, hosts ...int) {
	c.Helper()
	eventually(c, tourLimit, fmt.Sprintf("host %d resolves %s to the hosts %v", n, name, hosts), func(ctx context.Context) error {
		client := dns.Client{Net: "tcp"}
		reply, _, err := client.ExchangeContext(ctx, new(dns.Msg).SetQuestion(name+".consul.", dns.TypeA), c.hosts[n].DNSAddress())
		if err != nil {
			return err
		}
		var got []int
		for _, record := range reply.Answer {
			got = append(got, int(record.(*dns.A).A.To4()[3]))
		}
		if slices.Sort(got); !slices.Equal(got, hosts) {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
}

// expectNewHostWorks proves that the current secret admits a new host n, that the new host can write
// its node, and that every host can read that node with its own token.
func (c *joinedCluster) expectNewHostWorks(n int) {
	c.Helper()
	h := c.join(n, "client.secret")
	for other := range c.hosts {
		c.awaitDNS(other, h.Name+".node", n)
	}
	c.remove(n, syscall.SIGTERM)
}

func (c *joinedCluster) remove(n int, signal syscall.Signal) {
	c.Helper()
	c.hosts[n].Stop(c, signal)
	delete(c.hosts, n)
}
