package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/internal/bridges"
	"github.com/muster-sd/muster/agent/listen"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// protocolLogInterval is the shortest time between two warnings of one kind about clients.
const protocolLogInterval = time.Second

// protocol holds what the etcd and ZooKeeper front ends share: listeners, credentials and metrics.
type protocol struct {
	agent        *Agent
	name         string // in configuration keys, gossip tags and metrics
	settings     func(*config.Config) *config.Protocol
	store        func(*state.View) protocolStore
	certificates func() *tls.Config

	logger    *slog.Logger
	listeners []net.Listener
	secure    bool
	// request records the duration of a request. The operations must form a fixed set.
	request func(op string, began time.Time, failed bool)
	// serve runs the front end or the relay. It is nil if the port is disabled.
	serve func(context.Context) error
	// metrics returns the front end's own gauges and counters. It may be nil.
	metrics func() map[string]float64

	perClient           listen.Counter[netip.Addr]
	connections         atomic.Int64
	rejections, denials rate.Sometimes
}

// protocolStore is the table behind a protocol.
type protocolStore interface {
	InUse() bool
	Bytes() int64
}

// openProtocols binds the etcd and ZooKeeper ports.
func (a *Agent) openProtocols() error {
	a.etcd = &protocol{
		agent: a, name: "etcd", certificates: a.certs.Etcd,
		settings: func(c *config.Config) *config.Protocol { return &c.Etcd.Protocol },
		store:    func(v *state.View) protocolStore { return v.Etcd },
	}
	a.zookeeper = &protocol{
		agent: a, name: "zookeeper", certificates: a.certs.ZooKeeper,
		settings: func(c *config.Config) *config.Protocol { return &c.ZooKeeper.Protocol },
		store:    func(v *state.View) protocolStore { return v.Znodes },
	}
	for _, p := range a.protocols() {
		if err := p.open(); err != nil {
			return err
		}
	}
	return nil
}

func (a *Agent) protocols() []*protocol { return []*protocol{a.etcd, a.zookeeper} }

// EtcdAddr returns the first etcd listen address, or "" if the port is disabled.
func (a *Agent) EtcdAddr() string { return a.etcd.addr() }

// ZooKeeperAddr returns the first ZooKeeper listen address, or "" if the port is disabled.
func (a *Agent) ZooKeeperAddr() string { return a.zookeeper.addr() }

func (p *protocol) addr() string {
	if len(p.listeners) == 0 {
		return ""
	}
	return p.listeners[0].Addr().String()
}

func (p *protocol) open() (err error) {
	a, c := p.agent, p.settings(p.agent.config)
	p.logger, p.secure, p.request = a.part(p.name), c.TLS, a.telemetry.ProtocolRequests(p.name)
	p.rejections.Interval, p.denials.Interval = protocolLogInterval, protocolLogInterval
	wanted := listen.Protocol{Name: p.name, Addrs: c.Addrs, Admit: p.admit}
	if a.config.Server && p.secure {
		wanted.TLS = &listen.TLS{Config: p.certificates, Timeout: a.config.HTTPSHandshakeTimeout, Logger: p.logger}
	}
	if !a.config.Server && len(c.Addrs) > 0 {
		p.serve = p.relay
	}
	p.listeners, err = a.sockets.OpenProtocol(wanted)
	return err
}

// serves reports whether this agent runs the protocol's front end.
func (p *protocol) serves() bool { return p.agent.config.Server && len(p.listeners) > 0 }

// reloaded returns the settings as of the last reload.
func (p *protocol) reloaded() *config.Protocol { return p.settings(p.agent.reload.running.Load()) }

// admit counts a new connection, or returns nil to reject it.
func (p *protocol) admit(conn net.Conn) net.Conn {
	if a := p.agent; a.config.Server {
		if err := a.versions.Require(state.StoresVersion); err != nil {
			p.rejected(conn.RemoteAddr(), err)
			return nil
		}
	}
	client, limit := listen.ClientAddr(conn), p.reloaded().MaxConnsPerClient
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

// token returns the token secret for a client's credentials. The connection state may be nil.
func (p *protocol) token(secret string, conn *tls.ConnectionState) (string, error) {
	if secret != "" || !p.agent.config.ACL.Enabled {
		return secret, nil
	}
	c := p.reloaded()
	if conn == nil || len(conn.VerifiedChains) == 0 {
		return c.Token, nil
	}
	name := conn.VerifiedChains[0][0].Subject.CommonName
	accessor := c.CertificateTokens[name]
	if accessor == "" {
		return c.Token, nil
	}
	starting := p.agent.replica.Ready()
	token, _ := p.agent.machine.View().ACL.Token(&acl.TokenQuery{Accessor: accessor}, nil)
	if token == nil && starting != nil {
		return "", starting // clients retry this, but not a denial
	}
	if token == nil {
		return "", &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("ACL not found: no token has the accessor ID that %s.certificate_tokens lists for %q", p.name, name)}
	}
	return string(token.Secret), nil
}

// rejected records a connection that is closed without a response.
func (p *protocol) rejected(client net.Addr, err error) {
	p.agent.telemetry.Count("muster." + p.name + ".rejected_connections")
	p.warn(&p.rejections, "rejected a connection", client.String(), err)
}

// denied logs the reason for an ACL denial, which neither protocol can send to the client.
func (p *protocol) denied(client string, err error) {
	p.warn(&p.denials, "denied a request", client, err)
}

// warn logs a warning, or a debug message if it is over the limit.
func (p *protocol) warn(limit *rate.Sometimes, message, client string, err error) {
	log := p.logger.Debug
	limit.Do(func() { log = p.logger.Warn })
	log(message, "from", client, "error", err)
}

// figures returns the agent's gauges, including those of the protocols in use.
func (a *Agent) figures() map[string]float64 {
	out := a.describer.Figures()
	if a.config.Server {
		maps.Copy(out, bridges.Metrics(a.machine.View()))
	}
	if a.certClient != nil && a.certClient.Ready() {
		out["muster.auto_encrypt.cert_expiry"] = time.Until(a.certClient.Expiry()).Seconds()
	}
	if r := a.access.replicator; r != nil {
		out["muster.acl.replication.healthy"] = r.Healthy()
	}
	for _, p := range a.protocols() {
		prefix := "muster." + p.name
		if len(p.listeners) > 0 {
			out[prefix+".connections"] = float64(p.connections.Load())
		}
		if p.metrics != nil {
			maps.Copy(out, p.metrics())
		}
		if !a.config.Server {
			continue
		}
		if store := p.store(a.machine.View()); p.serves() || store.InUse() {
			out[prefix+".store_bytes"] = float64(store.Bytes())
			out[prefix+".quota_bytes"] = float64(p.settings(a.config).QuotaBytes)
		}
	}
	return out
}
