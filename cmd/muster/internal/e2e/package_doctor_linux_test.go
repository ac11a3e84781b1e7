package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// awaitNoFindings waits until "muster doctor" succeeds and reports no errors or warnings. It allows
// notes, because a busy host causes them.
func (h *packageHost) awaitNoFindings(t *testing.T) {
	t.Helper()
	const summary = `^(No problems found in datacenter dc1\.|Datacenter dc1: errors: 0, warnings: 0, notes: [0-9]+)$`
	h.await(t, ". cluster/cli.env; muster doctor | sed -E 's/"+summary+"/clean/'; echo $?", "clean\n0\n")
}

// "muster doctor" finds no problem in the cluster from the secure cluster guide, and then reports
// each fault that the test injects.
func TestPackageDoctor(t *testing.T) {
	c := startPackageCluster(t)
	workstation, server, app := c.hosts["workstation"], c.hosts["server-2"], c.hosts["app-1"]
	workstation.awaitNoFindings(t)

	var planted []string // each is the severity and check of a finding, and a name in its summary
	expect := func(more ...string) {
		t.Helper()
		planted = append(planted, more...)
		eventually(t, tourLimit, "the doctor names the faults", func(context.Context) error {
			got := c.muster("doctor -format=json")
			var d struct {
				Findings []struct{ Severity, Check, Summary, Command string }
			}
			if err := json.Unmarshal([]byte(got.Out), &d); err != nil || got.Code != 2 {
				return fmt.Errorf("%+v: %v", got, err)
			}
			for _, fault := range planted {
				want := strings.Fields(fault)
				if !slices.ContainsFunc(d.Findings, func(f struct{ Severity, Check, Summary, Command string }) bool {
					return f.Severity == want[0] && f.Check == want[1] && strings.Contains(f.Summary, want[2]) && f.Command != ""
				}) {
					return fmt.Errorf("%q is missing from %s", fault, got.Out)
				}
			}
			return nil
		})
		t.Log(c.muster("doctor").Out)
	}
	configure := func(h *packageHost, hcl string) {
		h.must(t, "sudo install -m 640 -g muster /dev/stdin /etc/muster.d/zz.hcl <<'END'\n"+hcl+"\nEND\nsudo systemctl restart muster")
	}

	third := c.hosts["server-3"]
	third.must(t, "sudo systemctl disable --now muster-backup.timer; sudo chown root /var/lib/muster/services; echo typo | sudo tee /etc/muster.d/zz.hcl")
	expect("warning backup server-3", "error disk server-3", "error config server-3")

	workstation.must(t, "muster tls renew -days=3 cluster; scp -r cluster/app-1 app-1:")
	app.must(t, "sudo muster setup host app-1; sudo systemctl stop ssh.socket")
	configure(app, `service { name = "shop" port = 80 }
		addresses { http = "0.0.0.0" }
		audit_file = "/dev/full"`)
	app.run("muster kv put denied value")
	expect("warning certificate app-1", "error service ssh", "error registration shop", "warning port app-1", "error audit app-1")

	// Inject further faults: a Kubernetes bridge whose API server is a closed port on the leader's
	// own host, and enough data to exceed a lowered memory limit.
	workstation.must(t, `. cluster/cli.env
		muster bridge set -format=kubernetes -kubernetes-host=https://127.0.0.1:1 -kubernetes-service-account-jwt=jwt \
			-bridge-token-file=cluster/root.token pods
		head -c 400000 /dev/zero > value
		for i in $(seq 34); do muster kv put large/$i @value; done`)
	configure(server, `limits { memory_bytes = 67108864 }
		audit_file = "/var/log/muster/audit.log"`)
	workstation.must(t, `. cluster/cli.env; muster acl token delete -accessor-id=$(muster acl token read -self -token-file=cluster/dns.token | awk '/^AccessorID/ {print $2}')`)
	expect("error bridge pods", "error memory server-2", "error token app-1")

	third.must(t, "sudo systemctl kill --signal=STOP muster")
	planted = nil
	expect("error server server-3", "warning quorum server-3", "warning member server-3")

	server.must(t, "sudo systemctl kill --signal=STOP muster")
	planted = nil
	expect("error quorum server-2", "error registration shop")

	app.must(t, "sudo ip address flush dev eth0")
	if got := app.run("sudo muster doctor"); !strings.Contains(got.Out, "that its host no longer has") {
		t.Errorf("after the loss of its address: %+v", got)
	}
}
