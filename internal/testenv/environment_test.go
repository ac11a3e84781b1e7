package testenv

import (
	"os"
	"testing"
)

func TestIsolate(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"CONSUL_HTTP_SSL", "true", ""},
		{"MUSTER_HTTP_ADDR", "agent.test:8500", ""},
		{"MUSTER_TEST_SEED", "7", "7"},
		{"DOCKER_TLS_VERIFY", "1", ""},
		{"DOCKER_HOST", "tcp://engine.test", "unix:///nonexistent/docker.sock"},
		{"HTTP_PROXY", "proxy.test", ""},
		{"all_proxy", "proxy.test", ""},
		{"https_proxy", "proxy.test", "proxy.test"},
		{"no_proxy", "", testHosts},
		{"no_proxy", "modules.test", "modules.test," + testHosts},
		{"NO_PROXY", "*", "*"},
	} {
		t.Setenv("NO_PROXY", "")
		t.Setenv(c.name, c.value)
		Isolate()
		if got := os.Getenv(c.name); got != c.want {
			t.Errorf("%s=%s: got %q, want %q", c.name, c.value, got, c.want)
		}
	}
}
