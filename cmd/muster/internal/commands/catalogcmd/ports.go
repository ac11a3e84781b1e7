package catalogcmd

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
)

// parseNamedPorts parses the values of the flag -named-port. The first is the default port.
func parseNamedPorts(values []string) (ports api.ServicePorts, err error) {
	for i, value := range values {
		name, digits, _ := strings.Cut(value, "=")
		number, err := strconv.Atoi(digits)
		if err != nil {
			return nil, fmt.Errorf("-named-port %q is not of the form name=number, such as grpc=9090", value)
		}
		ports = append(ports, api.ServicePort{Name: name, Port: number, Default: i == 0})
	}
	return ports, nil
}

// portsText returns named ports in the form "http=8080,grpc=9090".
func portsText(ports api.ServicePorts) string {
	var all catalog.Ports
	for _, p := range ports {
		all = append(all, catalog.NamedPort(p))
	}
	return all.String()
}
