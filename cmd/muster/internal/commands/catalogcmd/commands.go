// Package catalogcmd implements the commands that register and discover services: catalog,
// consumers, dns, drain, rtt, services, status, traffic, undrain and why.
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
		statusCommand(),
		trafficCommand(),
		undrainCommand(),
		whyCommand(),
	}
}
