package e2e

import (
	"regexp"
	"testing"
)

// sandboxedAgent installs a single server whose script checks pass if the sandbox allows what checks need, and denies the rest.
const sandboxedAgent = `sudo dpkg --install muster.deb
sudo tee /etc/muster.d/test.hcl <<'END'
audit_file = "/dev/stdout"
log_file = "/var/log/muster/muster.log"
enable_local_script_checks = true
checks = [
  { name = "processes", interval = "2s", args = ["pgrep", "systemd"] },
  { name = "network", interval = "2s", args = ["sh", "-c", "ip address && curl -sf 127.0.0.1:8500/v1/status/leader"] },
  { name = "files", interval = "2s", args = ["sh", "-c", "df / && mktemp"] },
  { name = "jit", interval = "2s", args = ["python3", "-c", "import mmap; mmap.mmap(-1, 4096, prot=7)"] },
  { name = "no-namespaces", interval = "2s", args = ["sh", "-c", "! unshare --user true"] },
  { name = "no-setuid", interval = "2s", args = ["sh", "-c", "! chmod u+s $(mktemp)"] },
]
END
sudo systemctl start muster`

// TestPackageOnOneHost checks the units' sandboxes, the journal and logrotate.
func TestPackageOnOneHost(t *testing.T) {
	c := bootPackageHosts(t, "server-1")
	h := c.hosts["server-1"]
	c.put(t, h.name, *debianPackage, "muster.deb")
	h.must(t, sandboxedAgent)
	h.await(t, `curl -s 127.0.0.1:8500/v1/agent/checks | jq -r '[.[] | select(.Status == "passing").Name] | sort | join(" ")'`,
		"files jit network no-namespaces no-setuid processes\n")
	checkFollowsPort(t, h, "usual")
	h.must(t, "sudo systemctl start muster-backup && sudo ls /var/lib/muster-backup | grep snap")

	h.must(t, "sudo logrotate --force /usr/share/doc/muster/examples/logrotate.conf && muster services register -name=rotated")
	h.await(t, "sudo sh -c 'grep -l rotated /var/log/muster/muster.log /var/log/muster/muster.log.1'", "/var/log/muster/muster.log\n")
	h.await(t, `sudo journalctl -o cat -u muster | grep '^{' | jq -r 'select(.objects == ["rotated"]).agent'`, "server-1\n")
	h.must(t, `curl -sf -X PUT 127.0.0.1:8500/v1/agent/check/register -d '{"Name": "late", "TTL": "1s", "Status": "passing"}'`)
	h.await(t, `sudo journalctl -o cat -u muster -p warning | grep -oE '\[(INFO|WARN)\]' | sort -u`, "[WARN]\n")

	stricter := regexp.MustCompile("(?s)```ini\n(.*?)```").FindStringSubmatch(readPage(t, pagePath(t, "installation.md")))
	if stricter == nil {
		t.Fatal("installation.md has no stricter settings for the unit")
	}
	h.must(t, "sudo mkdir /etc/systemd/system/muster.service.d\nsudo tee /etc/systemd/system/muster.service.d/override.conf <<END\n"+stricter[1]+
		"END\nsudo systemctl daemon-reload\nsudo systemctl restart muster\nsudo systemctl reload muster\nmuster kv put a b")
	checkFollowsPort(t, h, "stricter")
}

// checkFollowsPort verifies that the unit's user and sandbox let the agent see the listening sockets of another user.
func checkFollowsPort(t *testing.T, h *packageHost, name string) {
	t.Helper()
	h.must(t, `sudo systemd-run --unit=`+name+` python3 -m http.server -b 127.0.0.1 9001
curl -sf -X PUT 127.0.0.1:8500/v1/agent/check/register -d '{"Name": "`+name+`", "TCP": "localhost:9001", "Interval": "1h"}'`)
	status := "curl -s 127.0.0.1:8500/v1/agent/checks | jq -r ." + name + ".Status"
	h.await(t, status, "passing\n")
	h.must(t, "sudo systemctl kill --signal=KILL "+name)
	h.await(t, status, "critical\n")
	h.must(t, "curl -sf -X PUT 127.0.0.1:8500/v1/agent/check/deregister/"+name)
}
