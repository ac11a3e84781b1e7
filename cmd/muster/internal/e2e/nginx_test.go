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

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

// With the manual's configuration, nginx sends requests to an instance only while the instance is
// healthy.
func TestE2ENginx(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withAndWithoutACLs(t, testNginx)
}

func testNginx(t *testing.T, s *proctest.Config) {
	agent := startRecipeServer(t, s)
	web := newInstance(t, "web-1")
	web.register(t, agent, 1)

	proxy := startNginx(t, s.DNSAddress(), web.port)
	answers := func(what string, well bool) {
		t.Helper()
		eventually(t, settleLimit, what, func(ctx context.Context) error {
			name, err := proxy.request(ctx)
			if (err == nil && name == web.name) != well {
				return fmt.Errorf("nginx answers %q, %v", name, err)
			}
			return nil
		})
	}
	answers("nginx reaches the instance", true)
	web.ill.Store(true)
	answers("nginx does not reach an instance that is ill", false)
	web.ill.Store(false)
	answers("nginx reaches it again", true)
}

// startNginx runs the sample configuration for instances on a port.
func startNginx(t *testing.T, resolver string, port int) *haproxy {
	t.Helper()
	address := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP)
	sample := replaceOnce(t, manualSample(t, "load-balancing.md", "nginx"), "127.0.0.1:8600", resolver)
	sample = replaceOnce(t, sample, "listen 80;", "listen "+address+";")
	sample = replaceOnce(t, sample, ":9001", ":"+strconv.Itoa(port))
	folder := t.TempDir()
	text := "daemon off;\nmaster_process off;\npid nginx.pid;\nerror_log stderr;\nevents {}\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path " + folder + ";\n"
	}
	runProgram(t, findProgram(t, "nginx"), text+sample+"}\n", "-p", folder, "-c", "")
	proxy := &haproxy{address: address, client: &http.Client{Timeout: settleLimit}}
	t.Cleanup(proxy.client.CloseIdleConnections)
	return proxy
}

// A name that does not resolve would make nginx reject its whole configuration.
func TestNginxScriptResolvesHostNames(t *testing.T) {
	t.Parallel()
	findProgram(t, "jq")
	dir := t.TempDir()
	const getent = `#!/bin/sh
case "$1 $2" in
"ahostsv4 db.example.com") printf '192.0.2.7 STREAM db\n192.0.2.8 STREAM\n' ;;
"hosts six.example.com") echo '2001:db8::7 STREAM six' ;;
*gone*|*six*) exit 2 ;;
*) echo '192.0.2.99 STREAM' ;;
esac`
	if err := os.WriteFile(dir+"/getent", []byte(getent), 0o700); err != nil {
		t.Fatal(err)
	}
	for addresses, want := range map[string]string{
		"192.0.2.1,::1,db.example.com,six.example.com": "192.0.2.1:80 weight=3,[::1]:80 weight=3,192.0.2.7:80 weight=3,[2001:db8::7]:80 weight=3",
		"gone.example.com,1.2.3,0x7f.1,-s,a b;":        "127.0.0.1:1 down",
	} {
		var entries []string
		for address := range strings.SplitSeq(addresses, ",") {
			entries = append(entries, fmt.Sprintf(`{"Service": {"Address": %q, "Port": 80, "Weights": {"Passing": 3}}}`, address))
		}
		script := exec.CommandContext(t.Context(), filepath.Join(sourceTop, "configs", "nginx-upstream.sh"), "web", dir+"/web.conf", "true")
		script.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
		script.Stdin = strings.NewReader("[" + strings.Join(entries, ",") + "]")
		out, err := script.CombinedOutput()
		if err != nil || strings.Contains(string(out), "gone.example.com") != strings.Contains(addresses, "gone") {
			t.Errorf("%s: the script ended with %v: %s", addresses, err, out)
		}
		want = "upstream web {\n    server " + strings.ReplaceAll(want, ",", ";\n    server ") + ";\n}\n"
		if got, _ := os.ReadFile(dir + "/web.conf"); string(got) != want {
			t.Errorf("%s: got\n%s", addresses, got)
		}
	}
}
