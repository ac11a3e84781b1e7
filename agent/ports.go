package agent

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/agent/listen"
	"github.com/muster-sd/muster/agent/telemetry"
)

// portLogInterval is the shortest time between two warnings of one kind about clients.
const portLogInterval = time.Second

// clientPort holds the listeners of an optional front end, and limits their connections.
type clientPort struct {
	name string // in configuration keys, gossip tags and metrics
	// maxConns returns the current limit per client address.
	maxConns func() int
	// ready returns why no connection can be served yet. It may be nil.
	ready     func() error
	telemetry *telemetry.Registry
	logger    *slog.Logger

	listeners           []net.Listener
	perClient           listen.Counter[netip.Addr]
	connections         atomic.Int64
	rejections, denials rate.Sometimes
}

// open binds the addresses. secure is nil for plaintext.
func (p *clientPort) open(sockets *listen.Sockets, addrs []string, secure *listen.TLS) (err error) {
	p.rejections.Interval, p.denials.Interval = portLogInterval, portLogInterval
	p.listeners, err = sockets.OpenProtocol(listen.Protocol{Name: p.name, Addrs: addrs, Admit: p.admit, TLS: secure})
	return err
}

func (p *clientPort) addr() string {
	if len(p.listeners) == 0 {
		return ""
	}
	return p.listeners[0].Addr().String()
}

// admit counts a new connection, or returns nil to reject it.
func (p *clientPort) admit(conn net.Conn) net.Conn {
	if p.ready != nil {
		if err := p.ready(); err != nil {
			p.rejected(conn.RemoteAddr(), err)
			return nil
		}
	}
	client, limit := listen.ClientAddr(conn), p.maxConns()
	if !p.perClient.Add(client, limit) {
		p.rejected(conn.RemoteAddr(), fmt.Errorf("this address already has %d open connections, the limit set by limits.%s_max_conns_per_client", limit, p.name))
		return nil
	}
	p.connections.Add(1)
	return listen.AfterClose(conn, func() {
		p.perClient.Remove(client)
		p.connections.Add(-1)
	})
}

// addGauges adds the number of connections, if the port is open.
func (p *clientPort) addGauges(to map[string]float64) {
	if len(p.listeners) > 0 {
		to["muster."+p.name+".connections"] = float64(p.connections.Load())
	}
}

// rejected records a connection that is closed without a response.
func (p *clientPort) rejected(client net.Addr, err error) {
	p.telemetry.Count("muster." + p.name + ".rejected_connections")
	p.warn(&p.rejections, "rejected a connection", client.String(), err)
}

// denied logs the reason for an ACL denial, which the protocol cannot send to the client.
func (p *clientPort) denied(client string, err error) {
	p.warn(&p.denials, "denied a request", client, err)
}

// warn logs a warning, or a debug message if it is over the limit.
func (p *clientPort) warn(limit *rate.Sometimes, message, client string, err error) {
	log := p.logger.Debug
	limit.Do(func() { log = p.logger.Warn })
	log(message, "from", client, "error", err)
}
