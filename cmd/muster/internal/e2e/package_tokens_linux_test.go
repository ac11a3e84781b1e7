package e2e

import (
	"strings"
	"testing"
)

// refuses runs a script with the cluster's environment, and expects it to fail.
func (h *packageHost) refuses(t *testing.T, script, want string) {
	t.Helper()
	if got := h.run(". cluster/cli.env\n" + script); got.Code == 0 || !strings.Contains(got.Err, want) {
		t.Fatalf("%s: %+v, want an error with %q", script, got, want)
	}
}

// checkTokenRotation runs further checks after the manual's commands have rotated the tokens for
// DNS and for the service ssh. The directory "before" has the old tokens.
func (c *packageCluster) checkTokenRotation(t *testing.T) {
	workstation, app := c.hosts["workstation"], c.hosts["app-1"]
	run := func(script string) { t.Helper(); workstation.must(t, ". cluster/cli.env\n"+script) }
	const read, rotate = "muster acl token read -self -token-file=", "muster setup rotate-token "

	// A broken configuration file makes the rotation fail on the host. The old token must stay
	// valid until the host has the new one.
	app.must(t, "echo typo | sudo tee /etc/muster.d/zz.hcl")
	workstation.refuses(t, rotate+"cluster agent/app-1", "the old token was not deleted")
	run(read + "before/agent.tokens/app-1.token")
	app.must(t, "sudo rm /etc/muster.d/zz.hcl")
	run(rotate + "cluster agent/app-1")

	// "setup acl" creates a deleted token again only if it is given -restore.
	revoke := "muster acl token delete -accessor-id=$(" + read + "cluster/backup.token | awk '/^AccessorID/ {print $2}')\n"
	run(revoke + "muster acl policy delete -name=muster-backup; muster setup acl -service=shop cluster\n" + read + "cluster/service.tokens/shop.token")
	workstation.refuses(t, read+"cluster/backup.token", "403")
	run("muster setup acl -restore=backup cluster\n" + revoke + rotate + "cluster backup")

	// A copy of the directory that still has the old secrets must not create the old tokens again
	// either.
	run("cp -r cluster copy; cp -r before/*.token* copy; muster setup acl copy\n" + rotate + "cluster root")
	for _, name := range []string{"root", "dns", "backup", "agent.tokens/app-1", "service.tokens/ssh"} {
		workstation.refuses(t, read+"before/"+name+".token", "403")
		run(read + "cluster/" + name + ".token; ! grep -rf before/" + name + ".token cluster")
	}
	run("ssh app-1 sudo cat /etc/muster.d/ssh.hcl | grep -f cluster/service.tokens/ssh.token")
}
