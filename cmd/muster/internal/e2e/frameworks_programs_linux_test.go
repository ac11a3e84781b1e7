package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// installed returns the full name of path in the directory into which .ci/install puts programs. It
// fails the test if the file is missing.
func installed(t *testing.T, path string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if path = filepath.Join(cache, "muster-programs", path); err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("%v; run .ci/install", err)
	}
	return path
}

// startJava compiles a program in testdata/frameworks, and runs it with the libraries of an
// installed framework. The JVM gets its own resolv.conf and hosts file, so that it does not query
// the machine's name servers.
func startJava(t *testing.T, libraries, class string, env []string, arguments ...string) {
	t.Helper()
	dir := t.TempDir()
	classPath := dir + ":" + installed(t, libraries+"/lib") + "/*"
	source := "testdata/frameworks/" + class[strings.LastIndexByte(class, '.')+1:] + ".java"
	if out, err := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", classPath, "-d", dir, source).CombinedOutput(); err != nil {
		t.Fatalf("cannot compile %s: %v\n%s", source, err, out)
	}
	hostname, _ := os.Hostname()
	for name, text := range map[string]string{"resolv.conf": "nameserver 127.0.0.1\n", "hosts": "127.0.0.1 localhost " + hostname + "\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command := exec.Command("unshare", append([]string{
		"--mount", "sh", "-c", `mount --bind resolv.conf /etc/resolv.conf && exec "$@"`, "sh",
		"java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Djdk.net.hosts.file=hosts", "-Dsun.net.httpserver.nodelay=true",
		"-cp", classPath, class,
	}, arguments...)...)
	command.Dir, command.Env = dir, append(os.Environ(), env...)
	proctest.Start(t, command)
}

// startSpring runs a Spring application with the sample configuration, and returns its URL.
// Spring's health indicators are enabled, as they are by default. The agent's fallback responses
// must keep them from failing during an outage.
func startSpring(t *testing.T, libraries string, agent *proctest.Agent, settings ...string) string {
	sample, err := filepath.Abs(sourceTop + "/configs/application.yml")
	if err != nil {
		t.Fatal(err)
	}
	port := strconv.Itoa(proctest.FreePorts(t).HTTP)
	startJava(t, libraries, "shop.Shop", []string{"MUSTER_HTTP_TOKEN=" + agent.Token}, append(settings,
		"--spring.config.location=file:"+sample, "--server.address=127.0.0.1", "--server.port="+port,
		"--spring.cloud.consul.port="+strconv.Itoa(agent.Ports.HTTP), "--spring.cloud.consul.discovery.ip-address=127.0.0.1",
		"--management.health.consul.enabled=true", "--spring.cloud.discovery.client.health-indicator.enabled=true")...)
	return "http://127.0.0.1:" + port
}

// startGRPCJava returns the URL of a program that turns GET /SERVICE into a gRPC call.
func startGRPCJava(t *testing.T, xds, token string) string {
	port := strconv.Itoa(proctest.FreePorts(t).HTTP)
	startJava(t, "grpc-java", "Caller", []string{fmt.Sprintf(`GRPC_XDS_BOOTSTRAP_CONFIG={"node": {"id": "grpc-java", "metadata": {"token": %q}},
		"xds_servers": [{"server_uri": %q, "channel_creds": [{"type": "insecure"}], "server_features": ["xds_v3"]}]}`, token, xds)}, port)
	return "http://127.0.0.1:" + port
}

// startEnvoy runs the sample configuration, and returns the URL of its listener. changes holds pairs of old and new texts.
func startEnvoy(t *testing.T, xds, token string, changes ...string) string {
	port, text := strconv.Itoa(proctest.FreePorts(t).HTTP), readPage(t, sourceTop+"/configs/envoy.yaml")
	_, xdsPort, _ := net.SplitHostPort(xds)
	changes = append(changes, "port_value: 8080", "port_value: "+port, "port_value: 8510", "port_value: "+xdsPort, "SECRET", token)
	for i := 0; i < len(changes); i += 2 {
		text = replaceOnce(t, text, changes[i], changes[i+1])
	}
	runProgram(t, installed(t, "envoy/envoy/_bin/envoy"), text, "--disable-hot-restart", "--concurrency", "1", "-l", "warn", "-c", "")
	return "http://127.0.0.1:" + port
}

// newDualInstance is like newInstance, but also responds with its name to any gRPC call.
func newDualInstance(t *testing.T, name string) *instance {
	rpc := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
		if err := call.RecvMsg(new(wrapperspb.StringValue)); err != nil {
			return err
		}
		return call.SendMsg(wrapperspb.String(name))
	}))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 {
			rpc.ServeHTTP(w, r)
		} else {
			_, _ = io.WriteString(w, name)
		}
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	stop := func() { _ = server.Config.Close() }
	t.Cleanup(stop)
	return &instance{name: name, port: server.Listener.Addr().(*net.TCPAddr).Port, stop: stop}
}

// getText returns the body of a successful response.
func getText(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", response.StatusCode, body)
	}
	return string(body), err
}
