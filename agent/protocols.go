package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/internal/bridges"
	"github.com/muster-sd/muster/agent/listen"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// protocol holds what the etcd and ZooKeeper front ends share: listeners, credentials and metrics.
type protocol struct {
	clientPort
	agent        *Agent
	settings     func(*config.Config) *config.Protocol
	store        func(*state.View) protocolStore
	certificates func() *tls.Config

	secure bool
	// request records the duration of a request. The operations must form a fixed set.
	request func(op string, began time.Time, failed bool)
	// serve runs the front end or the relay. It is nil if the port is disabled.
	serve func(context.Context) error
	// metrics returns the front end's own gauges and counters. It may be nil.
	metrics func() map[string]float64
}

// protocolStore is the table behind a protocol.
type protocolStore interface {
	InUse() bool
	Bytes() int64
}

// openProtocols binds the etcd and ZooKeeper ports.
func (a *Agent) openProtocols() error {
	a.etcd = &protocol{
		agent: a, clientPort: clientPort{name: "etcd"}, certificates: a.certs.Etcd,
		settings: func(c *config.Config) *config.Protocol { return &c.Etcd.Protocol },
		store:    func(v *state.View) protocolStore { return v.Etcd },
	}
	a.zookeeper = &protocol{
		agent: a, clientPort: clientPort{name: "zookeeper"}, certificates: a.certs.ZooKeeper,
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

func (p *protocol) open() error {
	a, c := p.agent, p.settings(p.agent.config)
	p.logger, p.secure, p.request = a.part(p.name), c.TLS, a.telemetry.ProtocolRequests(p.name)
	p.telemetry, p.maxConns = a.telemetry, func() int { return p.reloaded().MaxConnsPerClient }
	var secure *listen.TLS
	switch {
	case a.config.Server:
		p.ready = func() error { return a.versions.Require(state.StoresVersion) }
		if p.secure {
			secure = &listen.TLS{Config: p.certificates, Timeout: a.config.HTTPSHandshakeTimeout, Logger: p.logger}
		}
	case len(c.Addrs) > 0:
		p.serve = p.relay
	}
	return p.clientPort.open(&a.sockets, c.Addrs, secure)
}

// serves reports whether this agent runs the protocol's front end.
func (p *protocol) serves() bool { return p.agent.config.Server && len(p.listeners) > 0 }

// reloaded returns the settings as of the last reload.
func (p *protocol) reloaded() *config.Protocol { return p.settings(p.agent.reload.running.Load()) }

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
	if a.xds != nil {
		a.xdsPort.addGauges(out)
		out["muster.xds.streams"] = float64(a.xds.Streams())
	}
	for _, p := range a.protocols() {
		prefix := "muster." + p.name
		p.addGauges(out)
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
