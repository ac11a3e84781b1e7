package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// The commands that maintain a cluster with a certificate for each host have their documented
// effects, and no DNS lookup fails while they run.
func TestPackageOperations(t *testing.T) {
	c := startPackageCluster(t)
	c.boot(t, "app-2", "server-4")
	workstation, app := c.hosts["workstation"], c.hosts["app-1"]
	stopLookups := app.resolveContinuously(t)
	defer stopLookups()

	_, steps := guideSteps(t, perHostPage)
	steps = append(pageSteps(t, "maintenance.md"), steps...)
	next := func() { t.Helper(); c.follow(t, steps[:1]); steps = steps[1:] }
	run := func(script string) string { t.Helper(); return workstation.must(t, ". cluster/cli.env\n"+script) }
	expect := func(script, want string) {
		t.Helper()
		if got := strings.Join(strings.Fields(run(script)), " "); got != want {
			t.Fatalf("%s\nprints %q, want %q", script, got, want)
		}
	}
	refused := func(script, want string) { t.Helper(); workstation.refuses(t, script, want) }
	const (
		starts = "for n in 1 2 3; do ssh server-$n sudo systemctl show muster -P InvocationID; done"
		nodes  = "muster catalog nodes | awk 'NR > 1 {print $1}'"
		voters = "muster operator raft list-peers | awk 'NR > 1 {print $1, $5}' | sort"
		served = "for n in 2 3 4; do cmp cluster/server-$n/tls/server-$n.pem <(openssl s_client -connect server-$n:8501 </dev/null | openssl x509); done; echo same"
	)

	run(starts + " > starts")
	next() // rolling restart
	expect(starts+" | sort -u - starts | wc -l", "6")

	next() // adding a host
	expect(nodes, "app-1 app-2 server-1 server-2 server-3")
	run("cp -r cluster before")

	refused("muster setup retire cluster server-1", "add its replacement first")
	next() // replacing a server
	expect(voters, "server-2 true server-3 true server-4 true")
	expect("ssh app-1 sudo grep retry_join /etc/muster.d/muster.hcl", `retry_join = ["10.0.0.12", "10.0.0.13", "10.0.0.14"]`)
	expect("for n in 1 4; do ssh server-$n sudo systemctl is-enabled muster muster-backup.timer || true; done", "disabled disabled enabled enabled")

	run("muster setup retire cluster server-1") // as after a failure of its last step
	for _, command := range []string{"push before", "rotate-gossip before", "rotate-token before dns", "rotate-token before root", "retire before app-2", "add before app-2"} {
		refused("muster setup "+command, "are outdated")
	}

	next() // retiring an agent
	expect(nodes, "app-1 server-2 server-3 server-4")
	run("muster setup acl cluster")
	for _, name := range []string{"app-2", "server-1"} {
		refused("muster acl token read -self -token-file=before/agent.tokens/"+name+".token", "403")
		expect("grep -rlf before/agent.tokens/"+name+".token cluster || true", "")
	}

	// If a host has moved to another cluster, "setup add" must not take it over, and "setup retire"
	// must not stop its agent.
	run("muster tls bootstrap -servers=x=10.0.0.2 -clients=app-2 other; muster setup push -force other app-2; ssh app-2 sudo systemctl enable muster")
	refused("muster setup add cluster app-2", "another cluster")
	expect("muster setup retire cluster app-2 >&2; ssh app-2 sudo systemctl is-enabled muster", "enabled")

	workstation.must(t, manualSample(t, encryptionPage, "Renewing certificates"))
	workstation.await(t, served, "same\n")
	refused("cmp {before,cluster}/server-2/tls/server-2.pem >&2", "differ")

	workstation.must(t, manualSample(t, encryptionPage, "Rotating the CA"))
	workstation.await(t, served, "same\n")
	refused("muster members -client-cert=before/dc1-cli-consul-0.pem -client-key=before/dc1-cli-consul-0-key.pem", "certificate")

	workstation.must(t, manualSample(t, encryptionPage, "Rotating the key"))
	key := strings.TrimSpace(run("grep -vFf before/gossip.key cluster/gossip.key"))
	expect(`muster keyring -list | awk '/\[/ {print $1}' | sort -u`, key)
	expect("ssh app-1 sudo grep ^encrypt /etc/muster.d/tls.hcl", fmt.Sprintf("encrypt = %q", key))
	expect("ssh app-1 ls /tmp | grep muster-push || true", "")

	next() // replacing a token
	c.checkTokenRotation(t)

	// While a server is dead, the commands refuse operations that would be unsafe. A new host can
	// then take the dead server's name.
	dead := c.hosts["server-2"]
	dead.must(t, "sudo systemctl stop ssh.socket muster; sudo find /var/lib/muster -mindepth 1 -delete")
	refused("muster operator autopilot wait -http-addr=https://10.0.0.13:8501 -timeout=6s server-3", "not safe to stop server-3")
	workstation.await(t, ". cluster/cli.env; muster members -http-addr=https://10.0.0.13:8501 | awk '/server-2/ {print $3}'", "failed\n")
	run("[ $MUSTER_HTTP_ADDR = https://10.0.0.12:8501 ]; muster operator autopilot wait server-2; muster members; muster kv put a b; muster snapshot save a.snap")
	refused("muster setup rotate-gossip cluster", "that are down: server-2")
	run("muster setup retire cluster server-2")
	expect(voters, "server-3 true server-4 true")
	dead.must(t, "sudo systemctl start ssh.socket")
	run("muster setup add -server cluster server-2=10.0.0.12")
	expect(voters, "server-2 true server-3 true server-4 true")

	// Check that the client agent can reach a leader, so that its earlier DNS answers did not come
	// merely from its cache.
	run("ssh server-4 sudo systemctl start muster-backup")
	app.await(t, "curl -s localhost:8500/v1/agent/ready", "ready")
	workstation.awaitNoFindings(t)

	stopLookups() // agents with different CAs cannot connect
	run("mv cluster/root.token .; rm -r cluster")
	next() // rebuilding the directory
	workstation.await(t, served, "same\n")
	app.must(t, "sudo systemctl restart muster")
	workstation.await(t, ". cluster/cli.env; muster kv get a; muster doctor >&2 && muster setup acl cluster | head -1", "b\nAll tokens exist.\n")
	if len(steps) > 0 {
		t.Fatalf("the block in line %d has no assertions", steps[0].line)
	}
}

// resolveContinuously sends the host's agent up to 100 queries a second, without retries, until stop is
// called. Every tenth is for a new name, which no cache can hold.
func (h *packageHost) resolveContinuously(t *testing.T) (stop func()) {
	conn := &dns.Conn{Conn: h.dialUDP(t, "127.0.0.1:8600")}
	client := dns.Client{Timeout: 5 * time.Second} // as in resolv.conf
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	load.Go(func() {
		defer conn.Close()
		var count int
		var slowest time.Duration
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			name, code, want := "ssh.service.consul.", dns.RcodeSuccess, "10.0.0.21"
			if count++; count%10 == 0 {
				name, code, want = fmt.Sprintf("absent-%d.service.consul.", count), dns.RcodeNameError, "[]"
			}
			got, took, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion(name, dns.TypeA), conn)
			if err != nil || got.Rcode != code || !strings.Contains(fmt.Sprint(got.Answer), want) {
				t.Errorf("the lookup of %s failed at %s: %v\n%v", name, time.Now().Format(time.StampMilli), err, got)
				return
			}
			slowest = max(slowest, took)
		}
		t.Logf("%d lookups succeeded; the slowest took %v", count, slowest)
	})
	return func() { cancel(); load.Wait() }
}

// dialUDP opens a socket in the host's network namespace.
func (h *packageHost) dialUDP(t *testing.T, address string) (conn net.Conn) {
	t.Helper()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	other, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", h.pid))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	// Stay on this thread, and return it to its own network namespace afterwards. The thread must
	// not exit, because the hosts that it has started would be killed with it.
	runtime.LockOSThread()
	if err = unix.Setns(int(other.Fd()), unix.CLONE_NEWNET); err == nil {
		conn, err = net.Dial("udp", address)
	}
	if back := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil || back != nil {
		t.Fatalf("cannot open a socket on %s: %v, %v", h.name, err, back)
	}
	runtime.UnlockOSThread()
	return conn
}
