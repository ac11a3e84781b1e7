package agent

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/agent/process/telemetry"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/limit/fair"
	"github.com/muster-sd/muster/internal/version"
)

// openTelemetry sets up log monitors and metrics.
func (p *process) openTelemetry() error {
	p.monitors = logging.NewMonitors()
	p.logger = p.monitors.Attach(p.logger)
	t := p.config.Telemetry
	c := telemetry.Config{
		Server: p.config.Server, Datacenter: p.config.Datacenter, Node: p.config.NodeName, Version: version.Muster,
		Prefix: t.MetricsPrefix, DisableHostname: t.DisableHostname, Retention: t.PrometheusRetention,
		Logger: p.componentLogger("telemetry"),
	}
	for _, s := range t.MetricsServers {
		c.Sinks = append(c.Sinks, telemetry.Sink{
			Setting: s.Key, Network: s.Network, Address: s.Address, Tagged: s.Key == "telemetry.dogstatsd_addr", Tags: s.Tags,
		})
	}
	if !t.RetrySinks {
		if err := c.Reach(); err != nil {
			return err
		}
	}
	var err error
	p.telemetry, err = telemetry.New(c)
	if err != nil {
		return fmt.Errorf("cannot initialize telemetry: %w", err)
	}
	p.setMetricsFilter(p.config)
	return nil
}

// setMetricsFilter applies telemetry.prefix_filter, and warns of prefixes that match nothing.
func (p *process) setMetricsFilter(c *config.Config) {
	filter := telemetry.Filter{Allow: c.Telemetry.Allowed, Block: c.Telemetry.Blocked, Others: p.config.Telemetry.FilterDefault}
	p.telemetry.SetFilter(filter)
	for _, beginning := range p.telemetry.Idle(filter) {
		p.componentLogger("telemetry").Warn("telemetry.prefix_filter has a prefix that matches no metric", "prefix", beginning)
	}
}

// DumpMetrics writes the metrics of the last complete interval as text.
func (a *Agent) DumpMetrics(w io.Writer) error { return a.telemetry.Dump(w) }

// countedCalls wraps the RPC client, and counts this agent's RPCs to servers in the metrics.
type countedCalls struct {
	*rpc.Client
	to *telemetry.Registry
}

// count records one RPC in the metrics. It also counts the RPC as failed if the error concerns only
// the server that was called, as a connection error does. An error that any server would return
// does not count.
func (c countedCalls) count(ctx context.Context, err error) {
	c.to.Count("client.rpc")
	if err != nil && ctx.Err() == nil && rpc.TryElsewhere(err) {
		c.to.Count("client.rpc.failed")
	}
}

// Apply sends a command.
func (c countedCalls) Apply(ctx context.Context, to string, r *rpc.ApplyRequest) ([]byte, error) {
	result, err := c.Client.Apply(ctx, to, r)
	c.count(ctx, err)
	return result, err
}

// Query sends a query.
func (c countedCalls) Query(ctx context.Context, to string, r *rpc.QueryRequest, each func(rpc.Reply) error) error {
	err := c.Client.Query(ctx, to, r, each)
	c.count(ctx, err)
	return err
}

// countedAnswers wraps a server's RPC handler, and counts the requests of other agents in the
// metrics.
type countedAnswers struct {
	rpc.Handler
	to *telemetry.Registry
}

func (a countedAnswers) count(err error) {
	a.to.Count("rpc.request")
	if err != nil {
		a.to.Count("rpc.request_error")
	}
}

// Apply serves a command.
func (a countedAnswers) Apply(ctx context.Context, r *rpc.ApplyRequest) ([]byte, error) {
	result, err := a.Handler.Apply(ctx, r)
	a.count(err)
	return result, err
}

// Query serves a query.
func (a countedAnswers) Query(ctx context.Context, r *rpc.QueryRequest, send func(rpc.Reply) error) error {
	a.to.Count("rpc.query")
	err := a.Handler.Query(context.WithValue(ctx, fair.SourceKey{}, r.From), r, send)
	a.count(err)
	return err
}

// countedListener counts the connections that are accepted.
type countedListener struct {
	net.Listener
	to     *telemetry.Registry
	metric string
}

// Accept waits for the next connection.
func (l countedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.to.Count(l.metric)
	}
	return conn, err
}
