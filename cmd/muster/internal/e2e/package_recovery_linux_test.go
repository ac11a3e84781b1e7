package e2e

import (
	"strings"
	"testing"
)

// The manual's procedure recovers the secure cluster after all servers are lost. The snapshot
// contains tokens that were rotated after it was taken.
func TestPackageRecovery(t *testing.T) {
	c := startPackageCluster(t)
	c.boot(t, "app-2")
	workstation, app := c.hosts["workstation"], c.hosts["app-1"]
	run := func(script string) string { t.Helper(); return workstation.must(t, ". cluster/cli.env\n"+script) }
	const (
		read    = "muster acl token read -self -token-file="
		resolve = "dig @127.0.0.1 -p 8600 web.service.consul +short | sort"
		both    = "10.0.0.21\n10.0.0.22\n"
	)
	run(`scp muster_*.deb app-2: && ssh app-2 sudo apt install ./muster_*.deb
muster setup add cluster app-2; muster setup acl -service=web cluster
for host in app-1 app-2; do scp cluster/service.tokens/web.token $host:; done`)
	for _, name := range []string{"app-1", "app-2"} {
		c.hosts[name].must(t, `sudo install -m 640 -g muster /dev/stdin /etc/muster.d/web.hcl <<END
service { name = "web" token = "$(cat web.token)" check { tcp = "localhost:22" interval = "1s" } }
END
sudo systemctl reload muster`)
	}
	app.await(t, resolve, both)
	run(`muster snapshot save backup.snap; cp -r cluster leaked
for token in root dns backup service/ssh; do muster setup rotate-token cluster $token; done
scp cluster/service.tokens/ssh.token app-1:`)
	app.must(t, "setsid -f muster watch -type=service -service=web -passingonly=true -token-file=ssh.token 'jq -r .[].Node.Address >watched' &>watch.log")
	discovers := func(want string) {
		t.Helper()
		app.await(t, resolve, want)
		app.await(t, "cat watched", want)
	}
	discovers(both)

	const recovery = "muster setup recover cluster backup.snap"
	workstation.refuses(t, recovery, "server-1 has Raft data")
	for _, name := range []string{"server-1", "server-2", "server-3"} {
		c.hosts[name].must(t, "sudo systemctl kill --signal=KILL muster; sudo systemctl stop muster; sudo dpkg --purge muster")
	}

	// The first attempt fails at the last server, after it has repaired the tokens.
	c.hosts["server-3"].must(t, "sudo systemctl mask --runtime muster")
	workstation.refuses(t, manualSample(t, recoveryPage, "With a certificate for each host"), "cannot start server-3")
	discovers(both)
	c.hosts["server-3"].must(t, "sudo systemctl unmask --runtime muster")
	if got := run(recovery); !strings.Contains(got, "All tokens exist.") {
		t.Fatalf("the recovery left tokens missing: %s", got)
	}
	workstation.refuses(t, recovery, "server-1 has Raft data")
	for _, name := range []string{"root", "dns", "backup", "service.tokens/ssh"} {
		workstation.refuses(t, read+"leaked/"+name+".token", "403")
		run(read + "cluster/" + name + ".token")
	}
	run("ssh server-1 sudo systemctl start muster-backup")

	// DNS and the watch follow the health of another host's instance.
	c.hosts["app-2"].must(t, "sudo systemctl stop ssh.socket")
	discovers("10.0.0.21\n")
	c.hosts["app-2"].must(t, "sudo systemctl start ssh.socket")
	discovers(both)

	app.await(t, "dig @127.0.0.1 -p 8600 ssh.service.consul | grep -c -e EDE -e 10.0.0.21", "1\n")
	workstation.await(t, ". cluster/cli.env; muster doctor | grep -e ERROR -e '\\[cache]' -e '^Datacenter' | cut -d, -f1", "Datacenter dc1: errors: 0\n")

	// Replace all tokens, and then revive the old tokens with the restore of a snapshot. After a
	// reset of the ACL bootstrap, "setup acl" must delete them again.
	run("cp -r cluster replaced\n" + manualSample(t, perHostPage, "Replacing all tokens"))
	run("for file in $(cd replaced; find . -name '*.token'); do if " + read + "replaced/$file; then exit 1; fi; done")
	run("muster snapshot restore -revive-tokens backup.snap")
	workstation.refuses(t, "muster setup acl cluster", "docs/operations/recovery.md#the-management-token")
	workstation.refuses(t, "muster setup acl cluster", "docs/operations/recovery.md#creating-a-staging-cluster")
	run(`index=$(muster acl bootstrap 2>&1 | grep -oP 'reset index: \K\d+' || true)
for host in server-1 server-2 server-3; do ssh $host "echo $index | sudo tee /var/lib/muster/acl-bootstrap-reset"; done
muster setup acl cluster`)
	workstation.refuses(t, read+"leaked/root.token", "403")

	// If the cluster directory holds the revoked management token's secret again, "setup acl" only
	// warns. Rotating that token must delete it, together with the other revoked tokens.
	run("muster snapshot restore -revive-tokens backup.snap; cp leaked/root.token cluster")
	run("muster setup acl cluster 2>&1 | grep 'root.token was revoked earlier' >&2; muster snapshot restore -revive-tokens backup.snap")
	run("muster setup rotate-token cluster root")
	for _, name := range []string{"root", "dns"} {
		workstation.refuses(t, read+"leaked/"+name+".token", "403")
	}

	// A rotation that was interrupted after it deleted the old management token is reported, and can be resumed.
	run("cp cluster/root.token old.token; muster setup rotate-token cluster root; cp cluster/root.token cluster/root.token.next")
	run("muster setup acl cluster 2>&1 | grep 'rotation of cluster/root.token is unfinished' >&2")
	run("cp old.token cluster/root.token; muster setup rotate-token cluster root; " + read + "cluster/root.token")
}
