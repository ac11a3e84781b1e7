package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// dnsPeer is a name server that reads DIR/config, and serves the zone file DIR/zones/consul on PORT.
type dnsPeer struct {
	program string
	args    []string
	config  string
}

var dnsPeers = []dnsPeer{
	{"coredns", []string{"-conf", "DIR/config"}, `
consul:PORT {
  bind 127.0.0.1
  loadbalance round_robin
  file DIR/zones/consul
}
`},
	{"gdnsd", []string{"-c", "DIR", "start"}, `
options => { listen => "127.0.0.1:PORT", run_dir => "DIR/run", state_dir => "DIR/state" }
`},
	{"knotd", []string{"-c", "DIR/config"}, `
server:
  listen: 127.0.0.1@PORT
  rundir: "DIR"
database:
  storage: "DIR"
zone:
  - domain: consul
    file: "DIR/zones/consul"
`},
}

// start runs the peer until the benchmark ends, or skips the benchmark if the program is missing.
func (p dnsPeer) start(b *testing.B, zone string) (pid, port int) {
	b.Helper()
	path, err := exec.LookPath(p.program)
	if err != nil {
		b.Skip(err)
	}
	dir, port := b.TempDir(), agenttest.Ports(b, 1)[0]
	expand := strings.NewReplacer("DIR", dir, "PORT", strconv.Itoa(port)).Replace
	if err := os.Mkdir(filepath.Join(dir, "zones"), 0o700); err != nil {
		b.Fatal(err)
	}
	for name, text := range map[string]string{"zones/consul": zone, "config": expand(p.config)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			b.Fatal(err)
		}
	}
	command := exec.Command(path)
	for _, arg := range p.args {
		command.Args = append(command.Args, expand(arg))
	}
	return proctest.Start(b, command).Pid(), port
}

// dnsContestant waits until a server returns three records of the given type, and prepares its clients.
func dnsContestant(b *testing.B, pid, port int, kind uint16) *contestant {
	b.Helper()
	address := fmt.Sprintf("127.0.0.1:%d", port)
	question := new(dns.Msg).SetQuestion("web.service.consul.", kind).SetEdns0(4096, false)
	eventually(b, readyLimit, "it answers", func(ctx context.Context) error {
		reply, _, err := new(dns.Client).ExchangeContext(ctx, question, address)
		if err == nil && len(reply.Answer) != 3 {
			err = fmt.Errorf("it has %d answers, want 3", len(reply.Answer))
		}
		return err
	})
	packed, err := question.Pack()
	if err != nil {
		b.Fatal(err)
	}
	return &contestant{[]int{pid}, asking(b, manyAuthorizers, "udp", address, packed)}
}

// BenchmarkDNSBesidePeers has 64 clients query a service with 3 instances, which each peer has in a zone file.
func BenchmarkDNSBesidePeers(b *testing.B) {
	p := startServer(b, proctest.NewConfig(b, ""))
	zone := "$ORIGIN consul.\n$TTL 60\n@ SOA ns hostmaster 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\n"
	for i := 1; i <= 3; i++ {
		body := fmt.Sprintf(`{"Node": "h%d", "Address": "192.0.2.%[1]d", "Service": {"Service": "web", "Port": 80}}`, i)
		url := "http://" + p.Address() + "/v1/catalog/register"
		status, answer, err := request(b.Context(), http.DefaultClient, http.MethodPut, url, body)
		if err != nil || status != http.StatusOK {
			b.Fatal(status, answer, err)
		}
		zone += fmt.Sprintf("h%d.node.dc1 A 192.0.2.%[1]d\nweb.service A 192.0.2.%[1]d\nweb.service SRV 1 1 80 h%[1]d.node.dc1\n", i)
	}
	for _, peer := range dnsPeers {
		b.Run(peer.program, func(b *testing.B) {
			pid, port := peer.start(b, zone)
			for _, kind := range []uint16{dns.TypeA, dns.TypeSRV} {
				b.Run(dns.TypeToString[kind], func(b *testing.B) {
					compare(b, dnsContestant(b, p.Pid(), p.Ports.DNS, kind), dnsContestant(b, pid, port, kind))
				})
			}
		})
	}
}
