package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/diagnose/doctor"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/api/xds"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

// serveXDS connects the xDS front end to its port.
func serveXDS(p *process, port *clientPort, auth *accessControl, s *store.Store, consumers consumer.Recorder) {
	c := xds.Config{
		Store: s.Discovery(), Budget: p.budget, Audit: p.audit, Zone: p.config.Zone(), Host: p.config.AdvertiseAddr, Count: p.telemetry.Count, Logger: port.logger,
		Consumers: consumers,
		Settings: func() xds.Settings {
			settings := xds.Settings{OnlyPassing: p.reload.running.Load().DNS.OnlyPassing}
			if auth.tokens != nil {
				settings.DefaultToken = auth.tokens.Default()
			}
			return settings
		},
	}
	if auth.tokens != nil {
		c.Resolve = s.Access().Authorizer
	}
	server := xds.New(c)
	port.serve = func(ctx context.Context) error { return server.Serve(ctx, port.listeners) }
	port.gauges = func() map[string]float64 { return map[string]float64{"muster.xds.streams": float64(server.Streams())} }
	port.faults = func() (faults []doctor.Fault) {
		for _, r := range server.Rejections() {
			faults = append(faults, doctor.XDSRejection(r.Service, r.Resource, r.Node, r.Address, r.Reason))
		}
		return faults
	}
}

// xdsOmits returns the function that explains why an instance is left out of xDS responses, or nil
// if this agent does not serve xDS.
func xdsOmits(c *config.Config) func(*health.Entry) string {
	if len(c.XDS.Addrs) == 0 {
		return nil
	}
	return xds.Omits
}
