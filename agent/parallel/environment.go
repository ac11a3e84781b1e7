package parallel

import (
	"cmp"
	"os"
	"strings"
)

// testHosts are the addresses and domains that tests use. Some programs do not understand a CIDR block.
const testHosts = "127.0.0.0/8,127.0.0.1,::1,localhost,.consul,.test,.invalid,.example"

// Isolate keeps the tests and their child processes away from the agent, Docker engine and proxy that the user's
// environment names. Variables that begin with MUSTER_TEST_ stay, and so does the HTTPS proxy, which builds need for
// downloads. Call it first in a TestMain that does not use [Run].
func Isolate() {
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); isUserSetting(name) {
			os.Unsetenv(name)
		}
	}
	os.Setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock") // the default is the user's engine
	direct := cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))
	if direct != "*" { // curl accepts it only alone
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
