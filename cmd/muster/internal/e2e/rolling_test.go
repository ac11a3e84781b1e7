package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// The manual's rolling deployment script replaces every instance, and the manual's commands reboot
// a host. No request fails, although the load balancers pick up changes slowly and never retry.
func TestE2ERollingDeployment(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("it waits for load balancers for two minutes")
	}
	t.Parallel()
	requireOnPath(t, "curl")
	findProgram(t, "jq")
	haproxy, traefik := findProgram(t, "haproxy"), findProgram(t, "traefik")
	if script := readPage(t, sourceTop+"/configs/rolling-deploy.sh"); strings.Contains(script, "sleep") {
		t.Error("the script sleeps")
	}
	c := proctest.NewCluster(t, 1, 2, "")
	balancer, host := c.Clients[0], c.Clients[1]
	host.Name = "app-1"
	c.Start(t)
	hosts := map[string]*proctest.Agent{"web-1": host, "web-2": host, "web-3": c.Servers[0], "web-4": c.Servers[0]}
	running := map[string]*instance{}
	start := func(id, version string) {
		running[id] = newInstance(t, id+" "+version)
		err := hosts[id].Client.Agent().ServiceRegister(&api.AgentServiceRegistration{
			ID: id, Name: "web", Address: "127.0.0.1", Port: running[id].port,
			Check: &api.AgentServiceCheck{HTTP: fmt.Sprintf("http://127.0.0.1:%d/health", running[id].port), Interval: "10s", Timeout: "30s"},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for id := range hosts {
		start(id, "old")
	}
	if r := muster(t, c.Servers[0], "services", "register", "-name=web", "-id=broken", "-port=1"); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	eventually(t, settleLimit, "an operator drains an instance, which the script must leave alone", func(context.Context) error {
		if r := muster(t, c.Servers[0], "drain", "-force", "-reason=bad disk", "-id=broken", "web"); r.Code != 0 {
			return errors.New(r.Err)
		}
		return nil
	})
	load := startRollingLoad(t, startSlowHAProxy(t, haproxy, balancer), startPollingTraefik(t, traefik, balancer))

	replaced := 0
	runWithHosts(t, c.Servers[0], `"$SCRIPTS/rolling-deploy.sh" web host`, func(request []string) {
		if running[request[1]] == nil {
			t.Fatalf("the script replaces %v", request)
		}
		running[request[1]].stop()
		start(request[1], "new")
		replaced++
	})
	if replaced != len(hosts) {
		t.Errorf("the script replaced %d instances, want %d", replaced, len(hosts))
	}

	runWithHosts(t, c.Servers[0], manualSample(t, "deployments.md", "Rebooting a host"), func([]string) {
		running["web-1"].stop()
		running["web-2"].stop()
		host.Stop(t, syscall.SIGTERM)
	})
	host.Start(t)
	host.AwaitLeader(t)
	start("web-1", "rebooted")
	start("web-2", "rebooted")
	runWithHosts(t, c.Servers[0], manualSample(t, "deployments.md", "Returning a host"), nil)
	eventually(t, settleLimit, "both balancers use the host again", func(context.Context) error {
		if !load.returned[0].Load() || !load.returned[1].Load() {
			return errors.New("no request has reached it through one of them")
		}
		return nil
	})
	t.Logf("%d requests were sent", load.requests.Load())
}

// runWithHosts runs a shell script in which the programs "host" and "ssh" pass their arguments to act.
func runWithHosts(t *testing.T, agent *proctest.Agent, script string, act func(request []string)) {
	t.Helper()
	if _, err := tryWithHosts(t, agent, script, act); err != nil {
		t.Fatalf("%s: %v", script, err)
	}
}

// tryWithHosts is like runWithHosts for a script that may fail. It returns the output.
func tryWithHosts(t *testing.T, agent *proctest.Agent, script string, act func(request []string)) (string, error) {
	t.Helper()
	requests, done := make(chan []string), make(chan struct{})
	control := newControlServer(t, func(line string) {
		select {
		case requests <- strings.Fields(line):
			<-done
		case <-t.Context().Done():
		}
	})
	defer close(done)
	scripts, err := filepath.Abs(sourceTop + "/configs")
	if err != nil {
		t.Fatal(err)
	}
	command := exec.Command("sh", "-ec", script)
	command.Env = append(os.Environ(), "PATH="+control+":"+os.Getenv("PATH"), "MUSTER_HTTP_ADDR="+agent.Address(), "SCRIPTS="+scripts)
	if agent.Token != "" {
		command.Env = append(command.Env, "MUSTER_HTTP_TOKEN="+agent.Token)
	}
	var output proctest.Buffer
	command.Stdout, command.Stderr = &output, &output
	ended := make(chan error, 1)
	go func() { ended <- command.Run() }()
	for {
		select {
		case request := <-requests:
			act(request)
			done <- struct{}{}
		case err := <-ended:
			t.Log(output.String())
			return output.String(), err
		}
	}
}

// newControlServer returns a directory that contains the muster binary and the programs "host" and
// "ssh". Each of those programs passes its arguments to handle, and waits until handle returns.
func newControlServer(t *testing.T, handle func(arguments string)) string {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { handle(r.FormValue("arguments")) }))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	for _, name := range []string{"host", "ssh"} {
		exectest.WriteFile(t, filepath.Join(dir, name), "#!/bin/sh\nexec curl -sSf --data-urlencode \"arguments=$*\" "+server.URL+"\n", 0o700)
	}
	if err := os.Symlink(binary(t), filepath.Join(dir, "muster")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func startSlowHAProxy(t *testing.T, program string, agent *proctest.Agent) string {
	address, text := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP), readPage(t, sourceTop+"/configs/haproxy.cfg")
	for old, replacement := range map[string]string{
		"127.0.0.1:8600\n": agent.DNSAddress() + "\n", "127.0.0.1:8080": address, "timeout resolve 1s": "timeout resolve 10s", "hold valid    1s": "hold valid 10s",
		"option  redispatch": "", "retries 2": "retries 0", "timeout connect 1s": "timeout connect 30s",
	} {
		text = replaceOnce(t, text, old, replacement)
	}
	runProgram(t, program, text, "-db", "-f", "")
	return address
}

// startPollingTraefik starts Traefik in polling mode, and returns its address. It sets a default
// certificate. Without one, Traefik generates an RSA key for each change, which can take longer
// than the deployment's grace period on a busy machine.
func startPollingTraefik(t *testing.T, program string, agent *proctest.Agent) string {
	address, pair := fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t).HTTP), certstest.SelfSigned(t, "web.example.com")
	store := filepath.Join(t.TempDir(), "tls.yml")
	if err := os.WriteFile(store, fmt.Appendf(nil, "tls: {stores: {default: {defaultCertificate: {certFile: %q, keyFile: %q}}}}", pair.Cert, pair.Key), 0o600); err != nil {
		t.Fatal(err)
	}
	runProgram(t, program, `
providers:
  consulCatalog: {endpoint: {address: "`+agent.Address()+`"}, defaultRule: "Host(`+"`{{ .Name }}.example.com`"+`)"}
  file: {filename: "`+store+`"}
entryPoints: {web: {address: "`+address+`"}}
global: {checkNewVersion: false, sendAnonymousUsage: false}
`, "--configFile=")
	return address
}

// rollingLoad counts the requests through two proxies. returned is set once one has reached a rebooted instance.
type rollingLoad struct {
	requests atomic.Int64
	returned [2]atomic.Bool
}

// startRollingLoad sends requests through the proxies in the background, and fails the test if any
// request fails.
func startRollingLoad(t *testing.T, proxies ...string) *rollingLoad {
	load, client := new(rollingLoad), &http.Client{Timeout: settleLimit}
	t.Cleanup(client.CloseIdleConnections)
	for i, proxy := range proxies {
		send := func(int) (int, error) {
			name, err := askHost(t.Context(), client, proxy, "web.example.com")
			if !strings.HasPrefix(name, "web-") {
				return 0, fmt.Errorf("proxy %d: got %q, %v", i, name, err)
			}
			if load.requests.Add(1); strings.HasSuffix(name, "rebooted") {
				load.returned[i].Store(true)
			}
			return 0, nil
		}
		eventually(t, settleLimit, "the proxy responds", func(context.Context) error {
			_, err := send(1)
			return err
		})
		startCanaryLoad(t, send)
	}
	return load
}
