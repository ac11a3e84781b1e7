package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// onlyResolver is a script that simulates a machine whose resolv.conf names only the agent. It adds
// an address to lo, because the C library does not query for IPv4 addresses on a machine that has
// no IPv4 address itself.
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

// A machine that uses the agent as its only resolver can look up both catalog names and external
// names.
func TestTheOnlyResolver(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	if got := runInNamespaces(t, onlyResolver, "dnsmasq"); got != "10.0.0.5 STREAM web.service.consul 192.0.2.1 STREAM www.example.com" {
		t.Errorf("got %s", got)
	}
}

// canaryHost is a script that uses glibc to resolve a service whose canary instance should get 5%
// of the lookups. The canary has the closer address, which glibc would prefer.
//
// The script prints how many of 4,000 lookups return the canary. It first asks the agent, with 2
// other instances. It then asks the agent and Unbound, with 20 other instances of which one has a
// warning. Finally it drains the canary, and prints how many of 200 lookups at each resolver return
// other instances.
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
until "$MUSTER" services register -name=web -id=canary -address=10.0.0.6 > /dev/null 2>&1; do sleep 0.1; done
stable() {
	echo "service { name = \"web\" id = \"$1\" address = \"10.0.0.$1\" weights { passing = 10 warning = 1 }
		check { ttl = \"1h\" status = \"$2\" } }" > $1.hcl
	"$MUSTER" services register $1.hcl > /dev/null
}
listed() { until [ $("$MUSTER" traffic show web | grep -c 'passing\|warning') = $1 ]; do sleep 0.1; done; }
weigh() { "$MUSTER" traffic set -id=canary -percent=$1 web > /dev/null 2>&1; }
count() {
	echo "nameserver $1" > resolv.conf
	until getent ahostsv4 web.weighted.consul > /dev/null; do sleep 0.1; done
	getent ahostsv4 $(yes web.weighted.consul | head -n $2) | grep -c "^$3 .*web.weighted" || true
}
weigh 5
stable 101 passing; stable 102 passing; listed 3
count 127.0.0.1 4000 10.0.0.6
for i in $(seq 103 119); do stable $i passing; done; stable 120 warning; listed 21
for resolver in 127.0.0.1 127.0.0.2; do count $resolver 4000 10.0.0.6; done
weigh 0
for resolver in 127.0.0.1 127.0.0.2; do count $resolver 200 '10.0.0.1..'; done
`

func TestResolversFollowCanary(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	var few, many, throughUnbound, drained, drainedInUnbound int
	got := runInNamespaces(t, canaryHost, "unbound")
	_, err := fmt.Sscan(got, &few, &many, &throughUnbound, &drained, &drainedInUnbound)
	if t.Log(got); err != nil || min(few, many, throughUnbound) < 120 || max(few, many, throughUnbound) > 280 || drained != 200 || drainedInUnbound != 200 {
		t.Errorf("got %s, want 200 ± 80 three times, and 200 twice", got)
	}
}

// namedInstances registers instances by host name, beside others whose name does not exist or whose address is
// invalid. One name leads to its address through six long aliases. Each resolver looks up each name 20 times. The
// script prints the distinct results, and then the SRV targets that Go finds.
const namedInstances = `set -e
ip link set lo up
ip address add 10.99.0.1/32 dev lo
echo "nameserver 127.0.0.1" > resolv.conf
mount --bind resolv.conf /etc/resolv.conf
gcc -o glibc "$RESOLVERS/lookup.c"
musl-gcc -static -o musl "$RESOLVERS/lookup.c"
CGO_ENABLED=0 go build -o go "$RESOLVERS/lookup.go"
edge=edge-of-a-content-delivery-network.example.test
dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --user= --group= --pid-file= \
	--listen-address=127.0.0.2 --bind-interfaces --local=/test/ --host-record=6.$edge,192.0.2.7 --cname=shop.example.test,1.$edge \
	$(for i in 1 2 3 4 5; do echo --cname=$i.$edge,$((i + 1)).$edge; done) &
"$MUSTER" agent -dev -dns-port=53 -recursor=127.0.0.2 > agent.log 2>&1 &
register() {
	until curl -sf -X PUT 127.0.0.1:8500/v1/catalog/register > /dev/null \
		-d '{"Node": "'$1'", "Address": "'"$2"'", "Service": {"Service": "web", "Port": 80}}'; do sleep 0.1; done
}
register shop shop.example.test
register gone gone.example.test
register port 192.0.2.5:8080
register scheme http://shop.example.test
until ./glibc shop.example.test > /dev/null; do sleep 0.1; done
names=$(for i in $(seq 20); do echo web.service.consul web.weighted.consul shop.node.consul; done)
for resolver in ./glibc ./musl ./go "java -Dsun.net.inetaddr.ttl=0 $RESOLVERS/Lookup.java"; do
	echo "${resolver%% *}" $($resolver $names | sort | uniq -c)
done
./go -srv web.service.consul
`

func TestResolversFindHostNames(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const want = "./glibc 60 192.0.2.7 ./musl 60 192.0.2.7 ./go 60 192.0.2.7 java 60 192.0.2.7 shop.example.test."
	if got := runInNamespaces(t, namedInstances, "dnsmasq curl gcc musl-gcc go java"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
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
	resolvers, _ := filepath.Abs("testdata/resolvers")
	dir, muster := t.TempDir(), binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), recipesLimit)
	defer cancel()
	var stderr strings.Builder
	machine := exec.CommandContext(ctx, "unshare", append(space, script)...)
	machine.Dir, machine.Env, machine.Stderr = dir, append(os.Environ(), "MUSTER="+muster, "CONFIGS="+configs, "RESOLVERS="+resolvers), &stderr
	out, err := machine.Output()
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "agent.log"))
		t.Fatalf("%v: %s%s\n%s", err, out, &stderr, log)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}
