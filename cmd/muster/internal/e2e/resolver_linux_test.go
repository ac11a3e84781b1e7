package e2e

import (
	"context"
	"fmt"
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
	if got := runInNamespaces(t, onlyResolver, "dnsmasq"); got != "10.0.0.5 STREAM web.service.consul 192.0.2.1 STREAM www.example.com" {
		t.Errorf("got %s", got)
	}
}

// canaryHost resolves a 95/5 canary with glibc, first at the agent and then through Unbound. The
// canary's address is the closer one, which glibc would prefer. For each resolver it prints the
// canary's count in 4,000 lookups, and then the stable instance's count in 200 after a drain.
const canaryHost = `set -e
ip link set lo up
ip link add v0 type veth peer name v1
ip link set v1 up; ip link set v0 up; ip address add 10.0.0.5/24 dev v0
touch resolv.conf; mount --bind resolv.conf /etc/resolv.conf
cat - "$CONFIGS/unbound.conf" <<EOF | sed s/@8600/@53/ > unbound.conf
server:
    interface: 127.0.0.2
    username: ""
    chroot: ""
    pidfile: ""
    module-config: iterator
EOF
unbound -d -c unbound.conf &
"$MUSTER" agent -dev -dns-port=53 > agent.log 2>&1 &
until "$MUSTER" services register -name=web -id=stable -address=10.0.0.21 > /dev/null 2>&1; do sleep 0.1; done
"$MUSTER" services register -name=web -id=canary -address=10.0.0.6 > /dev/null
weigh() { "$MUSTER" traffic set "$@" web > /dev/null 2>&1; }
count() { getent ahostsv4 $(yes web.weighted.consul | head -n $1) | grep -c "^$2 .*web.weighted" || true; }
weigh -all -weight=95
for resolver in 127.0.0.1 127.0.0.2; do
	echo "nameserver $resolver" > resolv.conf
	weigh -id=canary -weight=5
	until [ $(getent ahostsv4 web.service.consul | wc -l) = 6 ]; do sleep 0.1; done
	count 4000 10.0.0.6
	weigh -id=canary -weight=0
	count 200 10.0.0.21
done
`

func TestResolversFollowCanary(t *testing.T) {
	t.Parallel()
	var direct, drained, throughUnbound, drainedInUnbound int
	got := runInNamespaces(t, canaryHost, "unbound")
	_, err := fmt.Sscan(got, &direct, &drained, &throughUnbound, &drainedInUnbound)
	if t.Log(got); err != nil || min(direct, throughUnbound) < 120 || max(direct, throughUnbound) > 280 || drained != 200 || drainedInUnbound != 200 {
		t.Errorf("got %s, want 200 ± 80 and 200 for each resolver", got)
	}
}

// runInNamespaces runs a script with its own network and mounts, and returns the words that it prints.
func runInNamespaces(t *testing.T, script, program string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("creating namespaces requires root")
	}
	path := os.Getenv("PATH") + ":/usr/sbin:/sbin"
	space := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "env", "PATH=" + path, "sh", "-c"}
	if out, err := exec.Command("unshare", append(space, "for name in ip mount getent "+program+"; do command -v $name || exit; done; ip link set lo up")...).CombinedOutput(); err != nil {
		t.Skipf("it needs namespaces, and ip, mount, getent and %s: %v; there is\n%s", program, err, out)
	}
	configs, _ := filepath.Abs(filepath.Join(sourceTop, "configs"))
	dir, muster := t.TempDir(), binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), recipesLimit)
	defer cancel()
	var stderr strings.Builder
	machine := exec.CommandContext(ctx, "unshare", append(space, script)...)
	machine.Dir, machine.Env, machine.Stderr = dir, append(os.Environ(), "MUSTER="+muster, "CONFIGS="+configs), &stderr
	out, err := machine.Output()
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "agent.log"))
		t.Fatalf("%v: %s%s\n%s", err, out, &stderr, log)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}
