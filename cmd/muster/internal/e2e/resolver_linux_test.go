package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// onlyResolver is a machine in namespaces of its own, whose resolv.conf names nothing but the
// agent. The address on lo is there because the C library asks for no IPv4 addresses on a machine
// that has none itself.
const onlyResolver = `set -e
ip link set lo up
ip address add 10.99.0.1/32 dev lo
echo "nameserver 127.0.0.1" > resolv.conf
mount --bind resolv.conf /etc/resolv.conf
dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --user= --group= --pid-file= \
	--listen-address=127.0.0.2 --bind-interfaces --address=/www.example.com/192.0.2.1 &
"$MUSTER" agent -dev -node=n1 -dns-port=53 -recursor=127.0.0.2 > agent.log 2>&1 &
until "$MUSTER" services register -name=web -address=10.0.0.5 > /dev/null 2>&1; do sleep 0.1; done
for name in web.service.consul www.example.com; do
	until getent ahostsv4 $name > found; do sleep 0.1; done
	head -1 found
done
`

// TestTheOnlyResolver has a machine look up names of the catalog and of the world.
func TestTheOnlyResolver(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("namespaces can only be made by root here")
	}
	path := os.Getenv("PATH") + ":/usr/sbin:/sbin"
	space := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "env", "PATH=" + path, "sh", "-c"}
	if out, err := exec.Command("unshare", append(space, "for name in ip mount getent dnsmasq; do command -v $name || exit; done; ip link set lo up")...).CombinedOutput(); err != nil {
		t.Skipf("it needs namespaces, and ip, mount, getent and dnsmasq: %v; there is\n%s", err, out)
	}
	folder, program := t.TempDir(), binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	machine := exec.CommandContext(ctx, "unshare", append(space, onlyResolver)...)
	machine.Dir, machine.Env = folder, append(os.Environ(), "MUSTER="+program)
	out, err := machine.CombinedOutput()
	if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != "10.0.0.5 STREAM web.service.consul 192.0.2.1 STREAM www.example.com" {
		log, _ := os.ReadFile(filepath.Join(folder, "agent.log"))
		t.Errorf("got %v, %s\n%s", err, out, log)
	}
}
