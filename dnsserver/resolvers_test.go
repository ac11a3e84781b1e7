package dnsserver

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// startResolver starts a DNS server program on a loopback port, and waits until it answers.
// arguments returns the program's arguments for that port. The test is skipped if the program is
// missing.
func startResolver(t *testing.T, program string, arguments func(port string) []string) netip.AddrPort {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		path, err = exec.LookPath("/usr/sbin/" + program)
	}
	if err != nil {
		t.Skipf("%s is not installed", program)
	}
	for range 5 { // another program may take the port first
		address := freePort(t)
		var said bytes.Buffer
		command := exec.Command(path, arguments(fmt.Sprint(address.Port()))...)
		command.Stdout, command.Stderr = &said, &said
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() {
			command.Wait()
			close(ended)
		}()
		if answers(address, ended) {
			t.Cleanup(func() {
				command.Process.Kill()
				<-ended
			})
			return address
		}
		command.Process.Kill()
		<-ended
		t.Logf("%s did not start: %s", program, said.String())
	}
	t.Fatalf("%s does not start", program)
	return netip.AddrPort{}
}

// freePort returns an address that nobody listens at, by UDP or TCP.
func freePort(t *testing.T) netip.AddrPort {
	t.Helper()
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	return netip.MustParseAddrPort(packets.LocalAddr().String())
}

// answers reports whether the DNS server at address answers a query within 30 seconds, and before
// ended is closed.
func answers(address netip.AddrPort, ended <-chan struct{}) bool {
	client := &dns.Client{Timeout: 100 * time.Millisecond}
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		if _, _, err := client.Exchange(question("ready.test", "A"), address.String()); err == nil {
			return true
		}
		select {
		case <-ended:
			return false
		case <-time.After(10 * time.Millisecond):
		}
	}
	return false
}

// startUnbound starts Unbound with the given local records. It does not query other servers.
func startUnbound(t *testing.T, records ...string) netip.AddrPort {
	t.Helper()
	folder := t.TempDir()
	return startResolver(t, "unbound", func(port string) []string {
		var b strings.Builder
		fmt.Fprintf(&b, "server:\n interface: 127.0.0.1\n port: %s\n do-daemonize: no\n chroot: \"\"\n username: \"\"\n directory: %q\n pidfile: \"\"\n", port, folder)
		b.WriteString(" use-syslog: no\n module-config: \"iterator\"\n num-threads: 1\n so-reuseport: no\n local-zone: \".\" static\n")
		for _, record := range records {
			fmt.Fprintf(&b, " local-data: '%s'\n", record)
		}
		b.WriteString("remote-control:\n control-enable: no\n")
		file := filepath.Join(folder, "unbound.conf")
		if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{"-d", "-c", file}
	})
}

// startDnsmasq starts dnsmasq, which sends all queries to one server.
func startDnsmasq(t *testing.T, server string) netip.AddrPort {
	t.Helper()
	host, port, _ := net.SplitHostPort(server)
	return startResolver(t, "dnsmasq", func(own string) []string {
		return []string{"--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--cache-size=0", "--user=", "--group=", "--pid-file=",
			"--listen-address=127.0.0.1", "--bind-interfaces", "--port=" + own, "--address=/ready.test/127.0.0.1", "--server=" + host + "#" + port}
	})
}

// TestUnboundThroughMuster compares what a client gets from Unbound with what it gets when
// it asks Muster, which forwards to Unbound.
func TestUnboundThroughMuster(t *testing.T) {
	records := []string{
		"www.example.com. 30 IN A 192.0.2.1", "www.example.com. 30 IN AAAA 2001:db8::1", "alias.example.com. 30 IN CNAME www.example.com.",
		"example.com. 30 IN SOA ns.example.com. admin.example.com. 1 2 3 4 5", "example.com. 30 IN MX 10 mail.example.com.",
		`txt.example.com. 30 IN TXT "one text" "another \"one\""`, "example.com. 30 IN CAA 0 issue \"ca.example.com\"",
		"odd.example.com. 30 IN TYPE65280 \\# 3 010203", "web.example.com. 30 IN HTTPS 1 . alpn=h2", `x\.y.example.com. 30 IN A 192.0.2.3`,
	}
	for i := range 120 {
		records = append(records, fmt.Sprintf("many.example.com. 30 IN A 10.0.0.%d", i))
	}
	unbound := startUnbound(t, records...)
	muster := run(t, vectorLookup(), "127.0.0.1:0", func(c *Config) {
		c.Settings.Recursors, c.Settings.RecursorTimeout = []netip.AddrPort{unbound}, 30*time.Second
	})
	ask := func(network, address string, m *dns.Msg) *dns.Msg {
		t.Helper()
		client := &dns.Client{Net: network, Timeout: 30 * time.Second}
		reply, _, err := client.Exchange(m, address)
		if err != nil {
			t.Fatalf("%s of %v: %v", network, m.Question, err)
		}
		return reply
	}
	for _, name := range []string{"www.example.com", "WWW.example.COM", "alias.example.com", "example.com", "txt.example.com", "odd.example.com",
		"web.example.com", `x\.y.example.com`, "many.example.com", "none.example.com", "other.test", "."} {
		for _, qtype := range []string{"A", "AAAA", "MX", "TXT", "CAA", "HTTPS", "ANY", "SOA", "CNAME"} {
			for _, size := range []uint16{0, 1232, 4096} {
				request := question(name, qtype)
				if size > 0 {
					request.SetEdns0(size, size == 4096)
				}
				direct, through := ask("udp", unbound.String(), request), ask("udp", muster.udp, request)
				if direct.Truncated && through.Truncated {
					direct, through = ask("tcp", unbound.String(), request), ask("tcp", muster.tcp, request)
				}
				got := fmt.Sprint(through.MsgHdr, through.Question, lines(through.Answer), lines(through.Ns), lines(through.Extra))
				want := fmt.Sprint(direct.MsgHdr, direct.Question, lines(direct.Answer), lines(direct.Ns), lines(direct.Extra))
				if got != want {
					t.Errorf("%s %s, size %d: got\n%s\nwant\n%s", name, qtype, size, got, want)
				}
			}
		}
	}
}

// If dnsmasq forwards all queries to Muster, its clients can resolve both Muster's names and
// external names.
func TestDnsmasqInFrontOfMuster(t *testing.T) {
	other := startOther(t, "www.example.com. 60 IN A 192.0.2.1")
	muster := run(t, vectorLookup(), "127.0.0.1:0", forwarding(other))
	dnsmasq := startDnsmasq(t, muster.udp)
	client := &dns.Client{Timeout: 30 * time.Second}
	for name, want := range map[string]string{"ext1.node.consul": "ext1.node.consul. 0 IN A 10.1.1.1", "www.example.com": "www.example.com. 60 IN A 192.0.2.1"} {
		reply, _, err := client.Exchange(question(name, "A"), dnsmasq.String())
		if err != nil || !slices.Equal(lines(reply.Answer), []string{want}) {
			t.Errorf("%s: got %v, %v", name, reply, err)
		}
	}
}

// Muster detects a forwarding loop in which dnsmasq and Muster send all queries to each other.
func TestLoopThroughDnsmasq(t *testing.T) {
	address := freePort(t)
	dnsmasq := startDnsmasq(t, address.String())
	found := make(chan string, 1)
	muster := run(t, vectorLookup(), address.String(), func(c *Config) {
		c.Settings.Recursors, c.Settings.RecursorTimeout = []netip.AddrPort{dnsmasq}, 100*time.Millisecond
		c.Logger = slog.New(slog.NewTextHandler(errorLines(found), &slog.HandlerOptions{Level: slog.LevelError}))
	})
	client := &dns.Client{Timeout: 30 * time.Second}
	for deadline := time.Now().Add(time.Minute); ; {
		reply, _, err := client.Exchange(question("www.example.com", "A"), muster.udp)
		if err != nil || reply.Rcode != dns.RcodeServerFailure {
			t.Fatalf("got %v, %v", reply, err)
		}
		select {
		case line := <-found:
			if !strings.Contains(line, "sends queries back to this agent") || !strings.Contains(line, dnsmasq.String()) {
				t.Errorf("the log says %s", line)
			}
			return
		default:
		}
		if time.Now().After(deadline) {
			t.Fatal("the loop is not found")
		}
	}
}

// errorLines is a log writer that sends the first line to the channel.
type errorLines chan<- string

func (l errorLines) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default:
	}
	return len(line), nil
}
