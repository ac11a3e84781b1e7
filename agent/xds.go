package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/api/xds"
	"github.com/muster-sd/muster/catalog/consumer"
)

// serveXDS connects the xDS front end to its port.
func serveXDS(p *process, port *clientPort, auth *accessControl, s *store.Store, consumers consumer.Recorder) *xds.Server {
	c := xds.Config{
		Store: s.Discovery(), Budget: p.budget, Audit: p.audit, Zone: p.config.Zone(), Host: p.config.AdvertiseAddr,
		Settings: &p.reload.running, Consumers: consumers, Metrics: p.telemetry, Logger: port.logger,
	}
	if auth.tokens != nil {
		c.Access, c.Tokens = s.Access(), auth.tokens
	}
	server := xds.New(c)
	port.serve = func(ctx context.Context) error { return server.Serve(ctx, port.listeners) }
	port.gauges = func() map[string]float64 { return map[string]float64{"muster.xds.streams": float64(server.Streams())} }
	return server
}
