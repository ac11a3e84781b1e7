package testenv

import (
	"cmp"
	"os"
	"strings"
)

// testHosts lists the addresses and domains that tests use, for NO_PROXY. It names 127.0.0.1
// separately because some programs do not understand CIDR blocks.
const testHosts = "127.0.0.0/8,127.0.0.1,::1,localhost,.consul,.test,.invalid,.example"

// Isolate clears the environment variables that could lead tests and their child processes to the
// user's own agent, Docker engine or proxy. It keeps the variables that begin with MUSTER_TEST_,
// and the HTTPS proxy, which builds need for downloads. A TestMain that does not use [Run] should
// call Isolate first.
func Isolate() {
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); isUserSetting(name) {
			os.Unsetenv(name)
		}
	}
	// Without DOCKER_HOST, clients would connect to the user's engine at the default socket.
	os.Setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
	direct := cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))
	if direct != "*" { // curl accepts "*" only as the whole value
		direct = strings.TrimPrefix(direct+","+testHosts, ",")
	}
	os.Setenv("NO_PROXY", direct)
	os.Setenv("no_proxy", direct)
}

func isUserSetting(name string) bool {
	switch product, rest, _ := strings.Cut(name, "_"); product {
	case "CONSUL", "DOCKER":
		return true
	case "MUSTER":
		return !strings.HasPrefix(rest, "TEST_")
	}
	return strings.EqualFold(name, "http_proxy") || strings.EqualFold(name, "all_proxy")
}
