package dnsserver

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// unusedPort returns the number of a port of the loopback address that nobody listens on.
func unusedPort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// sample returns the content of a file in the configs directory, with replacements. pairs
// alternates old and new strings, and each old string must occur exactly once.
func sample(t *testing.T, name string, pairs ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "configs", name))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(pairs); i += 2 {
		if n := strings.Count(string(text), pairs[i]); n != 1 {
			t.Fatalf("%s has %q %d times, want once", name, pairs[i], n)
		}
	}
	return strings.NewReplacer(pairs...).Replace(string(text))
}

// TestRecipes runs third-party programs with the sample files in the configs directory, and checks
// that each resolves a service through Muster.
func TestRecipes(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "web") }))
	t.Cleanup(web.Close)
	node := &catalog.Node{Name: "n1", Address: "127.0.0.1"}
	muster := run(t, lookupIn([]health.Entry{
		instance(node, catalog.Service{Name: "web", Port: 80}, health.Passing),
		instance(node, catalog.Service{Name: "api", ID: "api-1", Address: "10.0.0.1"}, health.Passing),
		instance(node, catalog.Service{Name: "api", ID: "api-2", Address: "10.0.0.2"}, health.Passing),
	}, node), "127.0.0.1:0")
	host, port, err := net.SplitHostPort(muster.udp)
	if err != nil {
		t.Fatal(err)
	}
	// byDNS asks a resolver, and byHTTP a proxy, at a port of the loopback address.
	byDNS := func(port string) error {
		reply, _, err := (&dns.Client{Timeout: time.Second}).Exchange(question("web.service.consul", "A"), "127.0.0.1:"+port)
		if err == nil && (len(reply.Answer) != 1 || !strings.HasSuffix(reply.Answer[0].String(), "\t127.0.0.1")) {
			err = fmt.Errorf("it answers %v", reply)
		}
		return err
	}
	// byWeight requires both addresses from one burst of queries, so a cache must not keep the first.
	byWeight := func(port string) error {
		seen := map[string]bool{}
		for range 40 {
			reply, _, err := (&dns.Client{Timeout: time.Second}).Exchange(question("api.weighted.consul", "A"), "127.0.0.1:"+port)
			if err != nil || len(reply.Answer) != 1 {
				return fmt.Errorf("it answers %v, %v", reply, err)
			}
			seen[dns.Field(reply.Answer[0], 1)] = true
		}
		if len(seen) != 2 {
			t.Errorf("a weighted name has only the addresses %v", seen)
		}
		return byDNS(port)
	}
	byHTTP := func(port string) error {
		response, err := http.Get("http://127.0.0.1:" + port)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if text, err := io.ReadAll(response.Body); err != nil || string(text) != "web" {
			return fmt.Errorf("it answers %s %q, %v", response.Status, text, err)
		}
		return nil
	}
	for _, c := range []struct {
		program string
		// config returns the files of a program, of which the first is its configuration.
		config    func(folder, own string) map[string]string
		arguments func(folder, own string) []string
		finds     func(port string) error
	}{
		{"dnsmasq", func(_, _ string) map[string]string {
			return map[string]string{"muster.conf": sample(t, "dnsmasq.conf", "127.0.0.1#8600", host+"#"+port)}
		}, func(folder, own string) []string {
			return []string{"--keep-in-foreground", "--conf-file=" + folder + "/muster.conf", "--no-resolv", "--no-hosts", "--user=", "--group=", "--pid-file=",
				"--listen-address=127.0.0.1", "--bind-interfaces", "--stop-dns-rebind", "--port=" + own}
		}, byDNS},
		{"unbound", func(folder, own string) map[string]string {
			return map[string]string{
				"muster.conf": sample(t, "unbound.conf", "127.0.0.1@8600", host+"@"+port),
				"unbound.conf": fmt.Sprintf(`server:
    interface: 127.0.0.1
    port: %s
    do-daemonize: no
    use-syslog: no
    chroot: ""
    username: ""
    directory: %q
    pidfile: ""
    num-threads: 1
    private-address: 127.0.0.0/8
    local-zone: "." static
    local-zone: "consul." transparent
remote-control:
    control-enable: no
include: %q
`, own, folder, folder+"/muster.conf")}
		}, func(folder, _ string) []string { return []string{"-d", "-c", folder + "/unbound.conf"} }, byDNS},
		{"coredns", func(_, own string) map[string]string {
			return map[string]string{"Corefile": sample(t, "Corefile", "127.0.0.1:8600", muster.udp, "consul {", "consul:"+own+" {", "\n. {", "\n.:"+own+" {", "/etc/resolv.conf", muster.udp)}
		}, func(folder, _ string) []string { return []string{"-conf", folder + "/Corefile"} }, byWeight},
		{"kresd", func(_, _ string) map[string]string {
			// Without these lines, Knot Resolver would query the root name servers when it starts.
			const offline = "modules.unload('priming')\nmodules.unload('detect_time_skew')\ntrust_anchors.remove('.')\n"
			return map[string]string{"kresd.conf": offline + sample(t, "kresd.conf", "127.0.0.1@8600", host+"@"+port)}
		}, func(folder, own string) []string {
			return []string{"--noninteractive", "--addr=127.0.0.1@" + own, "--config=" + folder + "/kresd.conf", folder}
		}, byWeight},
		{"nginx", func(folder, own string) map[string]string {
			_, instance, _ := strings.Cut(strings.TrimPrefix(web.URL, "http://"), ":")
			text := sample(t, "nginx.conf", "127.0.0.1:8600", muster.udp, "listen 127.0.0.1:8080", "listen 127.0.0.1:"+own, "$web:9001", "$web:"+instance)
			more := "http {\n    access_log off;\n"
			for _, path := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
				more += fmt.Sprintf("    %s_temp_path %s/%s;\n", path, folder, path)
			}
			return map[string]string{"nginx.conf": strings.Replace(text, "http {\n", more, 1)}
		}, func(folder, _ string) []string {
			return []string{"-p", folder, "-c", folder + "/nginx.conf", "-e", "stderr", "-g", "daemon off; master_process off; pid " + folder + "/pid;"}
		}, byHTTP},
	} {
		t.Run(c.program, func(t *testing.T) {
			path, err := exec.LookPath(c.program)
			if err != nil {
				path, err = exec.LookPath("/usr/sbin/" + c.program)
			}
			if err != nil {
				t.Skipf("%s is not on this machine", c.program)
			}
			for range 3 { // retry, because another program may take the port first
				folder, own := t.TempDir(), unusedPort(t)
				for name, text := range c.config(folder, own) {
					if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				var said string
				if said, err = tryProgram(path, c.arguments(folder, own), func() error { return c.finds(own) }); err == nil {
					return
				}
				t.Logf("%s does not find the service: %v\n%s", c.program, err, said)
			}
			t.Fail()
		})
	}
}

// tryProgram runs a program until finds returns nil, and returns the program's output. It returns
// an error if the program exits first, or if finds does not succeed within a minute.
func tryProgram(path string, arguments []string, finds func() error) (string, error) {
	var said bytes.Buffer
	command := exec.Command(path, arguments...)
	command.Stdout, command.Stderr = &said, &said
	if err := command.Start(); err != nil {
		return "", err
	}
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }()
	for deadline := time.Now().Add(time.Minute); ; {
		err := finds()
		select {
		case failure := <-ended:
			return said.String(), fmt.Errorf("it has ended: %v", failure)
		case <-time.After(20 * time.Millisecond):
		}
		if err == nil || time.Now().After(deadline) {
			command.Process.Kill()
			<-ended
			return said.String(), err
		}
	}
}

// TestResolvedRecipe checks that the sample for systemd-resolved has one section, with keys from
// resolved.conf(5). It only reads the file, because a second systemd-resolved cannot run beside the
// machine's own.
func TestResolvedRecipe(t *testing.T) {
	var lines []string
	for line := range strings.Lines(sample(t, "resolved.conf")) {
		if !strings.HasPrefix(line, "#") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	if got := strings.Join(lines, " "); got != "[Resolve] DNS=127.0.0.1:8600 Domains=~consul DNSSEC=no" {
		t.Errorf("it says %s", got)
	}
}
