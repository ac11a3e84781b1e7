package catalogcmd

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// similarService returns the name of the service that the user probably meant, or "" if it has no
// suggestion. name may be a misspelled service name, or a DNS name such as web.service.consul.
// Misspellings are compared only with the services that the token can read.
func similarService(connection *cli.Connection, name string) string {
	client, err := connection.Client()
	if err != nil {
		return ""
	}
	services, _, _ := client.Catalog().Services(connection.QueryOptions()) // ignore errors, because the suggestion is optional
	label := serviceLabel(name)
	meant := cmp.Or(cli.Closest(label, slices.Sorted(maps.Keys(services))), label)
	if strings.EqualFold(meant, name) {
		return ""
	}
	return meant
}

// serviceLabel returns the service in a DNS name such as v2.web.service.consul or
// _web._tcp.service.consul. It returns other names unchanged.
func serviceLabel(name string) string {
	labels := strings.Split(name, ".")
	if len(labels) > 2 && strings.HasPrefix(labels[0], "_") && strings.HasPrefix(labels[1], "_") {
		return labels[0][1:]
	}
	for i := len(labels) - 1; i > 0; i-- {
		if labels[i] == "service" || labels[i] == "weighted" {
			return labels[i-1]
		}
	}
	return name
}

// withService returns the DNS name with the label for the service old replaced by service. It
// returns "" if name has no such label.
func withService(name, old, service string) string {
	labels := strings.Split(strings.TrimSuffix(name, "."), ".")
	for i, label := range labels {
		if bare := strings.TrimPrefix(label, "_"); strings.EqualFold(bare, old) {
			labels[i] = strings.TrimSuffix(label, bare) + service
			return strings.Join(labels, ".")
		}
	}
	return ""
}

func printSuggestion(w io.Writer, name string) {
	if name != "" {
		fmt.Fprintf(w, "Did you mean %q?\n", name)
	}
}
