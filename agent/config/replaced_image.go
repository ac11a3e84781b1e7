package config

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// replacedImages describes the images that users replace with Muster's, by the prefixes of the
// environment variables that configure them.
var replacedImages = []struct {
	program, key, port string
	prefixes           []string
}{
	{"etcd", "etcd", "2379", []string{"ETCD_", "ALLOW_NONE_AUTHENTICATION"}},
	{"ZooKeeper", "zookeeper", "2181", []string{"ZOO_", "ZOOKEEPER_", "ALLOW_ANONYMOUS_LOGIN"}},
}

// noteReplacedImages warns if the container is configured like one of etcd or ZooKeeper, but does
// not serve that protocol. Such a container would otherwise look healthy.
func (e environment) noteReplacedImages(r *resolver) {
	for _, replaced := range replacedImages {
		i := slices.IndexFunc(e.names, func(name string) bool {
			return slices.ContainsFunc(replaced.prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) && !e.isServiceLink(name)
		})
		if path := "ports." + replaced.key; i >= 0 && r.number(path) <= 0 {
			r.noteAs(incident.ConfigIgnored, path, " is disabled, but the container has %s's variable %q, which Muster ignores; to serve %[1]s's clients, set %[3]s to 'ports { %s = %s }'",
				replaced.program, e.names[i], envLocalConfig, replaced.key, replaced.port)
		}
	}
}

// isServiceLink reports whether Kubernetes has set a variable to describe a Service of the pod's
// namespace. For a Service etcd, it sets ETCD_SERVICE_HOST, ETCD_PORT_2379_TCP and others.
func (e environment) isServiceLink(name string) bool {
	return slices.ContainsFunc(e.names, func(other string) bool {
		service, ok := strings.CutSuffix(other, "_SERVICE_HOST")
		return ok && (strings.HasPrefix(name, service+"_SERVICE_") || strings.HasPrefix(name, service+"_PORT"))
	})
}
