package agent

import (
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/listen"
	"github.com/muster-sd/muster/api/xds"
	"github.com/muster-sd/muster/health"
)

// openXDS binds the xDS port and creates its server, if the port is enabled.
func (a *Agent) openXDS() error {
	c, running, tokens := a.config, &a.reload.running, a.access.tokens
	a.xdsPort = &clientPort{
		name: "xds", telemetry: a.telemetry, logger: a.part("xds"),
		maxConns: func() int { return running.Load().XDS.MaxConnsPerClient },
	}
	if len(c.XDS.Addrs) == 0 {
		return nil
	}
	server := xds.Config{
		Store: a.store.Discovery(), Zone: c.Zone(), Count: a.telemetry.Count, Logger: a.xdsPort.logger,
		Settings: func() xds.Settings {
			s := xds.Settings{OnlyPassing: running.Load().DNS.OnlyPassing}
			if tokens != nil {
				s.DefaultToken = tokens.Default()
			}
			return s
		},
	}
	if tokens != nil {
		server.Resolve = a.store.Access().Asker
	}
	a.xds = xds.New(server)
	var secure *listen.TLS
	if c.XDS.TLS {
		secure = &listen.TLS{Config: a.certs.XDS, Timeout: c.HTTPSHandshakeTimeout, Logger: a.xdsPort.logger}
	}
	return a.xdsPort.open(&a.sockets, c.XDS.Addrs, secure)
}

// XDSAddr returns the first xDS listen address, or "" if the port is disabled.
func (a *Agent) XDSAddr() string { return a.xdsPort.addr() }

// xdsOmits returns [xds.Omits] if the agent serves xDS, and otherwise nil.
func xdsOmits(c *config.Config) func(*health.Entry) string {
	if len(c.XDS.Addrs) == 0 {
		return nil
	}
	return xds.Omits
}
