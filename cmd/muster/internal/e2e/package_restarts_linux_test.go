package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

// restartsAgent installs an agent that is its host's resolver. The instance web has a check of each kind whose state a
// restart could lose, and the instance proxy mirrors them.
const restartsAgent = `sudo dpkg --install muster.deb
sudo tee /etc/muster.d/muster.hcl <<END
%s
data_dir = "/var/lib/muster"
bind_addr = "%s"
retry_join = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
retry_interval = "1s"
ports { dns = 53 }
enable_local_script_checks = true
services {
  name = "web-$HOSTNAME"
  checks = [
    { id = "script", args = ["sleep", "0.3"], interval = "10s" },
    { id = "often", ttl = "1h" },
    { id = "once", ttl = "1h" },
  ]
}
services { name = "proxy" check { id = "alias" alias_service = "web-$HOSTNAME" } }
END
printf 'nameserver 127.0.0.1\noptions attempts:1\n' | sudo tee /etc/resolv.conf
printf '[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n' | sudo install -D -m644 /dev/stdin /etc/systemd/system/muster.service.d/port.conf
sudo systemctl daemon-reload
sudo systemctl start muster`

// Scripts for the hosts of TestPackageRestarts.
const (
	restartUnit = "sudo systemctl restart muster"
	// portStates is a script whose output shows whether the DNS and HTTP ports refuse connections,
	// instead of responding or making their clients wait.
	portStates = `{ dig @127.0.0.1 +tries=1 +time=1 x.node.consul || true; } | grep -om1 'connection refused' || true
		curl -s -m 1 -o /dev/null 127.0.0.1:8500/v1/agent/self || echo curl $?`
	portsRefuse = "connection refused\ncurl 7\n"
	// takeLock acquires a lock whose session ends if the agent or one of the checks fails.
	takeLock = `curl -sf -X PUT 127.0.0.1:8500/v1/session/create -d '{"TTL": "10m", "LockDelay": "0s", "Checks": [%s]}' | jq -r .ID > session
		curl -sf -X PUT "127.0.0.1:8500/v1/kv/$HOSTNAME?acquire=$(cat session)"`
	holdsLock = `curl -sf 127.0.0.1:8500/v1/kv/$HOSTNAME | jq --arg id "$(cat session)" '.[0].Session == $id'`
)

// restartsCluster is a cluster of three servers and a client agent. Applications run on the client
// agent's host, app, and on the host of one server.
type restartsCluster struct {
	*packageCluster
	app, server *packageHost
}

// TestPackageRestarts restarts, upgrades and kills agents under systemd while applications use them.
func TestPackageRestarts(t *testing.T) {
	c := restartsCluster{packageCluster: bootPackageHosts(t, "server-1", "server-2", "server-3", "app-1")}
	c.app, c.server = c.hosts["app-1"], c.hosts["server-1"]
	var installing sync.WaitGroup
	for name, h := range c.hosts {
		c.put(t, name, *debianPackage, "muster.deb")
		c.put(t, name, "testdata/application.py", "application.py")
		role := "server = true bootstrap_expect = 3"
		if h == c.app {
			role = ""
		}
		installing.Go(func() {
			if got := h.run(fmt.Sprintf(restartsAgent, role, packageAddresses[name])); got.Code != 0 {
				t.Errorf("cannot start %s: %+v", name, got)
			}
		})
	}
	installing.Wait()
	for _, stage := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"client agent", func(t *testing.T) { c.losesNothing(t, c.app) }},
		{"server", func(t *testing.T) { c.losesNothing(t, c.server) }},
		{"repeated restarts", c.restartsRepeatedly},
		{"changed addresses", c.changesAddresses},
		{"failed starts", c.failedStartsRefuse},
		{"crash loop", c.crashLoopPauses},
		{"slow server", c.slowServerRefuses},
		{"socket activation", c.usesSocketUnit},
	} {
		if t.Failed() || !t.Run(stage.name, stage.run) {
			return
		}
	}
}

// awaitHealthy reports the TTL checks of a host, and waits until the servers know that its instances pass.
func (c restartsCluster) awaitHealthy(t *testing.T, h *packageHost) {
	t.Helper()
	h.await(t, `for id in often once; do curl -sf -m 5 -X PUT 127.0.0.1:8500/v1/agent/check/pass/$id; done
		curl -sf "127.0.0.1:8500/v1/health/node/$HOSTNAME" | jq -c '[length, ([.[].Status] | unique)]'
		getent ahostsv4 web-$HOSTNAME.service.consul | wc -l`, "[5,[\"passing\"]]\n3\n")
}

// during runs an action while the applications on the hosts make requests, none of which may fail.
func (c restartsCluster) during(t *testing.T, name, requests string, hosts []*packageHost, action func()) {
	t.Helper()
	var applications sync.WaitGroup
	defer applications.Wait()
	for _, h := range hosts {
		h.must(t, "rm -f running stop")
		applications.Go(func() {
			got := h.run("./application.py " + requests)
			if got.Code != 0 || got.Out != "" {
				t.Errorf("%s: requests on %s failed with exit status %d:\n%.2000s", name, h.name, got.Code, got.Out)
			}
			t.Logf("%s: longest waits on %s: %s", name, h.name, got.Err)
		})
		defer h.run("touch stop")
		h.await(t, "ls running", "running\n")
	}
	action()
}

// losesNothing restarts, upgrades and kills the agent of a host, and checks that no application
// request fails. If the agent is a server, it is the leader before each action.
func (c restartsCluster) losesNothing(t *testing.T, h *packageHost) {
	hosts := []*packageHost{c.app, c.server}
	for _, h := range hosts {
		c.awaitHealthy(t, h)
		h.must(t, `[ ! -e session ] || curl -sf -X PUT 127.0.0.1:8500/v1/session/destroy/$(cat session)
			`+fmt.Sprintf(takeLock, `"serfHealth", "script", "often", "once", "alias"`))
	}
	for _, action := range []struct{ name, script string }{
		{"restart", restartUnit},
		{"upgrade", "sudo dpkg --install muster.deb >/dev/null; sudo systemctl daemon-reexec; " + restartUnit},
		{"SIGINT", "sudo systemctl kill --kill-who=main --signal=INT muster"}, // the manual's restart for systemd 239
		{"kill", "sudo ./application.py kill " + packageAddresses[h.name]},
	} {
		if h == c.server {
			h.await(t, `[ "$(curl -s 127.0.0.1:8500/v1/status/leader)" = '"10.0.0.11:8300"' ] ||
				muster operator raft transfer-leader -id="$(sudo cat /var/lib/muster/node-id)"
				muster operator autopilot wait server-1 >/dev/null; echo leads`, "leads\n")
		}
		before := strings.TrimSpace(h.must(t, "sudo systemctl show -P MainPID muster"))
		c.during(t, action.name, "lookup report renew health", hosts, func() {
			if out := h.must(t, action.script); out != "" {
				t.Logf("%s: the gossip port was closed for %s", action.name, out)
			}
			h.await(t, fmt.Sprintf(`[ "$(sudo systemctl show -P MainPID muster)" != %s ]; sudo systemctl is-active muster`, before), "active\n")
		})
		for _, h := range hosts {
			if got := h.must(t, holdsLock); got != "true\n" {
				t.Fatalf("%s: %s has lost its lock", action.name, h.name)
			}
		}
	}
}

// restartsRepeatedly checks that restarts in a row lose nothing, and do not reach the unit's start limit.
func (c restartsCluster) restartsRepeatedly(t *testing.T) {
	c.during(t, "50 restarts", "lookup report renew health", []*packageHost{c.app}, func() {
		c.app.must(t, "for i in {1..50}; do "+restartUnit+"; done")
	})
}

// configure sets the content of an additional configuration file of the client agent.
func (c restartsCluster) configure(t *testing.T, hcl string) {
	t.Helper()
	c.app.must(t, "sudo tee /etc/muster.d/zz.hcl <<'END'\n"+hcl+"\nEND")
}

func (c restartsCluster) changesAddresses(t *testing.T) {
	c.awaitHealthy(t, c.app)
	const listening = `ss -Hltn | awk '$4 ~ /:85/ {print $4}'`
	for _, step := range []struct{ hcl, want string }{
		{`addresses { http = "0.0.0.0" }`, "*:8500\n"}, // overlaps with the stored socket
		{`ports { http = 8510 }`, "127.0.0.1:8510\n"},
		{``, "127.0.0.1:8500\n"},
	} {
		c.configure(t, step.hcl)
		c.during(t, step.want[:len(step.want)-1], "lookup", []*packageHost{c.app}, func() { c.app.must(t, restartUnit) })
		if got := strings.Replace(c.app.must(t, listening), "0.0.0.0", "*", 1); got != step.want {
			t.Errorf("with %q, the host listens on %q, want %q", step.hcl, got, step.want)
		}
	}
}

func (c restartsCluster) failedStartsRefuse(t *testing.T) {
	for _, fault := range []struct{ cause, repair string }{
		{"echo typo | sudo tee /etc/muster.d/zz.hcl", "sudo rm /etc/muster.d/zz.hcl"},
		{"sudo mv /usr/bin/muster /usr/bin/away", "sudo mv /usr/bin/away /usr/bin/muster"},
	} {
		for _, end := range []string{"! " + restartUnit, "sudo systemctl kill --kill-who=main --signal=KILL muster"} {
			c.awaitHealthy(t, c.app)
			c.app.must(t, fault.cause+"\n"+end)
			c.app.await(t, portStates, portsRefuse)
			c.server.await(t, "dig @127.0.0.1 web-app-1.service.consul | grep -o NXDOMAIN", "NXDOMAIN\n")
			c.app.must(t, fault.repair) // systemd starts it again
		}
	}
	const dropIn = "/etc/systemd/system/muster.service.d/broken.conf"
	for _, setting := range []string{"EnvironmentFile=/absent", "User=absent", "ReadWritePaths=/absent"} {
		c.awaitHealthy(t, c.app)
		c.app.must(t, fmt.Sprintf("printf '[Service]\\n%s\\n' | sudo tee %s; sudo systemctl daemon-reload; ! %s", setting, dropIn, restartUnit))
		c.app.await(t, "sudo systemctl is-failed muster\n"+portStates, "failed\n"+portsRefuse)
		c.app.await(t, "sudo rm -f "+dropIn+"; sudo systemctl daemon-reload; sudo systemctl start muster; echo started", "started\n")
	}
	c.awaitHealthy(t, c.app)
	c.app.must(t, "sudo systemctl stop muster")
	if got := c.app.must(t, portStates); got != portsRefuse {
		t.Errorf("after a stop, the ports give %q", got)
	}
	c.app.must(t, "sudo systemctl start muster; muster leave")
	c.app.await(t, "sudo systemctl is-active muster ||\n"+portStates, "inactive\n"+portsRefuse)
	c.app.must(t, "sudo systemctl start muster")
}

func (c restartsCluster) crashLoopPauses(t *testing.T) {
	c.configure(t, `check { name = "crash" args = ["sh", "-c", "kill -KILL $PPID"] interval = "1s" }`)
	c.app.run(restartUnit)
	c.app.await(t, "pgrep -c -u root -xf 'sleep 2'\n"+portStates, "1\n"+portsRefuse)
	c.configure(t, "")
	c.app.await(t, restartUnit+"; echo started", "started\n")
	c.awaitHealthy(t, c.app)
}

// slowServerRefuses checks that a server refuses connections while it is still loading its data. To
// block the loading, it replaces a file that the server reads first with a named pipe.
func (c restartsCluster) slowServerRefuses(t *testing.T) {
	h := c.hosts["server-3"]
	h.must(t, `sudo mv /var/lib/muster/raft/owner owner; sudo mkfifo -m 644 /var/lib/muster/raft/owner
		sudo systemctl restart --no-block muster`)
	h.await(t, "sudo systemctl show -P SubState muster\n"+portStates, "start\n"+portsRefuse)
	h.must(t, `sudo sh -c 'exec 3>/var/lib/muster/raft/owner; cp -p owner /var/lib/muster/raft/new; mv /var/lib/muster/raft/new /var/lib/muster/raft/owner; cat owner >&3'`)
	c.awaitHealthy(t, h)
	h.must(t, "sudo journalctl -u muster | grep 'closed during a slow start'")
}

// usesSocketUnit serves port 53 without a capability, with the manual's socket unit.
func (c restartsCluster) usesSocketUnit(t *testing.T) {
	_, unit, _ := strings.Cut(readPage(t, pagePath(t, "installation.md")), "```ini\n[Socket]\n")
	unit, _, _ = strings.Cut(unit, "```")
	c.app.must(t, "sudo tee /etc/systemd/system/muster.socket <<END\n[Socket]\n"+unit+`END
		sudo rm /etc/systemd/system/muster.service.d/port.conf
		sudo systemctl daemon-reload
		sudo systemctl stop muster
		sudo systemctl enable --now muster.socket
		sudo systemctl start muster
		grep -P '^CapEff:\t0+$' /proc/$(sudo systemctl show -P MainPID muster)/status`)
	c.awaitHealthy(t, c.app)
	c.during(t, "restart", "lookup report", []*packageHost{c.app}, func() { c.app.must(t, restartUnit) })
}
