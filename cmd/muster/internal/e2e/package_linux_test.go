package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The guide needs at most five commands on each host that runs an agent.
func TestSecureGuideIsShort(t *testing.T) {
	notCommands := regexp.MustCompile(`(?s)\\\n|<<END\n.*?\nEND|^# [^\n]*\n`)
	setup, _ := guideSteps(t, securePage)
	counts := map[string]int{}
	for _, step := range setup {
		for _, name := range step.hosts {
			counts[name] += strings.Count(notCommands.ReplaceAllString(step.commands, ""), "\n")
		}
	}
	for _, name := range []string{"server-1", "app-1"} {
		if counts[name] == 0 || counts[name] > 5 {
			t.Errorf("%s needs %d commands", name, counts[name])
		}
	}
}

// The package contains every file that its manual links to, and no source code but the examples.
func TestPackageLinks(t *testing.T) {
	needPackage(t)
	dir := t.TempDir()
	if out, err := exec.Command("dpkg-deb", "--extract", *debianPackage, dir).CombinedOutput(); err != nil {
		t.Fatalf("cannot extract the package: %v: %s", err, out)
	}
	docs := filepath.Join(dir, "usr/share/doc/muster")
	checkLinks(t, docs)
	find := exec.Command("sh", "-c", `find . -type f ! -name '*.md' ! -name '*.png' ! -name LICENSE ! -name copyright ! -path '*/example*/*'`)
	find.Dir = docs
	if out, err := find.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("the manual includes other files: %v\n%.1000s", err, out)
	}
}

// Following the secure cluster guide with the Debian package produces a secure cluster, with no
// step after the start.
func TestPackageJoin(t *testing.T) {
	c := followGuide(t, securePage)
	workstation, server, app := c.hosts["workstation"], c.hosts["server-1"], c.hosts["app-1"]
	for _, name := range []string{"server-1", "server-2", "server-3", "app-1"} {
		h := c.hosts[name]
		h.await(t, "sudo find /etc/muster.d -printf '%y %m %u:%g\n' | sort -u", "d 750 root:muster\nf 640 root:muster\n")
		h.await(t, "sudo muster validate -strict /etc/muster.d 2>&1", "Configuration is valid!\n")
		h.await(t, "curl -s localhost:8500/v1/catalog/services", "{}")
		h.must(t, "sudo systemctl reload muster")
	}
	app.await(t, `ss -Hltn | awk '$4 !~ /^127\.|:22$/ {sub(/.*:/, "", $4); print $4}'`, "8301\n")
	server.must(t, "curl -fsS localhost:8500/ui/; sudo systemctl is-active muster-backup.timer; sudo systemctl start muster-backup")
	server.must(t, "sudo muster snapshot inspect $(sudo find /var/lib/muster-backup -name '*.snap' -print -quit)")
	app.run("muster kv put denied value")
	app.await(t, `sudo grep -c "PUT /v1/kv.*denied" /var/log/muster/audit.log`, "1\n")
	_, later := guideSteps(t, securePage)
	c.follow(t, later)
	workstation.awaitNoFindings(t)

	// Root needs no token for a diagnosis, and other users learn first that they lack one.
	for _, command := range []string{"status", "why ssh", "dns ssh.service.consul"} {
		app.must(t, "sudo muster "+command)
		if got := app.run("muster " + command + " 2>&1"); !strings.HasPrefix(got.Out, "This request had no ACL token") || !strings.Contains(got.Out, "sudo") {
			t.Errorf("muster %s without sudo: %+v", command, got)
		}
	}
	workstation.must(t, "scp cluster/client.secret app-1:")
	for command, want := range map[string]string{"reload": "systemctl reload muster", "setup join -node=clone client.secret": `belongs to the node "app-1"`} {
		if got := app.run("sudo muster " + command); got.Code == 0 || !strings.Contains(got.Err, want) {
			t.Errorf("sudo muster %s: %+v, want an error with %q", command, got, want)
		}
	}
}

// A cluster with a certificate for each host is secure, and survives routine maintenance.
func TestPackageCluster(t *testing.T) {
	c := startPackageCluster(t)
	if *holdScript != "" {
		c.hold(t, *holdScript)
		return
	}
	workstation, server, app := c.hosts["workstation"], c.hosts["server-1"], c.hosts["app-1"]
	const resolve, resolved = "dig @127.0.0.1 -p 8600 ssh.service.consul +short", "10.0.0.21\n"
	expect := func(h *packageHost, script, want string) {
		t.Helper()
		if got := h.must(t, script); got != want {
			t.Errorf("on %s, %s\nprints\n%swant\n%s", h.name, script, got, want)
		}
	}

	for _, name := range []string{"server-1", "server-2", "server-3", "app-1"} {
		h := c.hosts[name]
		expect(h, "sudo find /etc/muster.d -printf '%y %m %u:%g\n' | sort -u", "d 750 root:muster\nf 640 root:muster\n")
		expect(h, "ps -o user= -C muster", "muster\n")
		expect(h, "sudo muster validate -strict /etc/muster.d 2>&1", "Configuration is valid!\n")
		expect(h, "curl -s localhost:8500/v1/catalog/services", "{}")
		h.await(t, resolve, resolved)
	}
	const exposed = `ss -Hltn | awk '$4 !~ /^127\.|:22$/ {print $4}' | sort`
	expect(server, exposed, "10.0.0.11:8300\n10.0.0.11:8301\n10.0.0.11:8302\n10.0.0.11:8501\n")
	expect(app, exposed, "10.0.0.21:8301\n")
	if got := workstation.run("curl -sS --cacert cluster/consul-agent-ca.pem https://10.0.0.11:8501/v1/status/leader"); got.Code == 0 {
		t.Errorf("HTTPS does not require a client certificate: %s", got.Out)
	}
	if got := c.muster("keyring -list"); !strings.Contains(got.Out, "[4/4]") {
		t.Errorf("the agents do not share a gossip key: %+v", got)
	}

	expect(server, "sudo systemctl is-active muster-backup.timer; sudo systemctl show muster-backup.timer -P Triggers", "active\nmuster-backup.service\n")
	expect(server, "sudo find /var/lib/muster-backup -printf '%y %m %u\n' | sort -u", "d 700 muster\nf 600 muster\n")
	server.must(t, "sudo muster snapshot inspect $(sudo find /var/lib/muster-backup -name '*.snap' -print -quit)")

	// The guide enables the Web UI and the audit log.
	server.must(t, "curl -fsS localhost:8500/ui/")
	app.run("muster kv put denied value")
	app.await(t, "sudo grep -c /v1/kv /var/log/muster/audit.log", "1\n")

	// A restart keeps the agent's instances, and a stop removes them.
	const registration = `. cluster/cli.env; muster why -format=json ssh | jq '.Instances[].Registered.Index'`
	before := workstation.must(t, registration)
	app.must(t, "sudo systemctl restart muster")
	expect(workstation, registration, before)
	app.must(t, "sudo systemctl stop muster")
	workstation.await(t, ". cluster/cli.env; muster catalog services", "consul\n")
	app.must(t, "sudo systemctl start muster")
	app.await(t, resolve, resolved)

	// DNS follows the check.
	app.must(t, "sudo systemctl stop ssh.socket")
	app.await(t, resolve, "")
	app.must(t, "sudo systemctl start ssh.socket")

	// A wrong management token is reported without waiting for the timeout.
	got := workstation.run("cp -r cluster other; cat /proc/sys/kernel/random/uuid > other/root.token; muster setup acl other")
	if got.Code != 1 || !strings.Contains(got.Err, "other/root.token must contain") {
		t.Errorf("setup acl with an unknown token: %+v", got)
	}

	// Renewed certificates are installed like the first ones, and need no restart.
	workstation.must(t, "muster tls renew cluster; scp -r cluster/server-1 server-1:")
	server.must(t, "sudo muster setup host server-1")
	workstation.await(t, `openssl s_client -connect 10.0.0.11:8501 </dev/null | openssl x509 || true`,
		readPage(t, filepath.Join(c.homes, "workstation/cluster/server-1/tls/server-1.pem")))

	// Installing the package again keeps the configuration without a prompt.
	app.must(t, "sudo dpkg --install muster_*.deb; sudo cmp app-1/muster.hcl /etc/muster.d/muster.hcl; sudo systemctl restart muster")
	app.await(t, resolve, resolved)
	server.must(t, "sudo dpkg --purge muster; sudo ls /var/lib/muster-backup | grep snap")
	expect(server, "find /etc/systemd/system -name 'muster*'; pgrep -x muster || true", "")
}
