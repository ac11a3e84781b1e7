// Package catalogcmd implements the commands that register and discover services: catalog, dns,
// rtt, services, traffic and why.
package catalogcmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{
		catalogCommand(),
		consumersCommand(),
		dnsCommand(),
		drainCommand(),
		rttCommand(),
		servicesCommand(),
		trafficCommand(),
		undrainCommand(),
		whyCommand(),
	}
}
