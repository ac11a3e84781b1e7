package agent

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/containers"
	"github.com/muster-sd/muster/health/check"
)

// followContainers registers the services that Docker containers declare in their labels, until the
// agent stops. It returns nil unless docker_services is set.
//
// It must be called before the registry's first Load, so that the containers' services stay in
// discovery during a restart of the agent.
func followContainers(p *process, registry *local.Registry) *containers.Source {
	if !p.config.DockerServices {
		return nil
	}
	source := containers.Start(containers.Config{
		Connect:   func(ctx context.Context) (containers.Engine, error) { return check.OpenDocker(ctx, os.Getenv) },
		Addresses: ownIPv4Addresses,
		Node:      p.config.AdvertiseAddr,
		Registry:  registry,
		Logger:    p.componentLogger("docker"),
	})
	p.cleanups.push("containers", source.Close)
	return source
}

func ownIPv4Addresses() (own []netip.Addr, err error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("cannot list the agent's IP addresses: %w", err)
	}
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr().Is4() {
			own = append(own, prefix.Addr())
		}
	}
	return own, nil
}
