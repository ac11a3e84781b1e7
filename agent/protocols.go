package agent

import (
	"crypto/x509"
	"fmt"

	"github.com/muster-sd/muster/agent/auth/secondary"
	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

// protocol holds the dependencies of either the etcd or the ZooKeeper front end.
//
// The server that turns an etcd or ZooKeeper request into a command writes its own storage quota
// into the command. If the leader's quota differs, the leader substitutes its own, and only then
// has to encode the command again.
type protocol struct {
	*process
	port     *clientPort
	members  *membership.Members
	secrets  *secondary.Secrets // nil except in a secondary datacenter
	store    *store.Store
	settings func(*config.Config) *config.Protocol
}

// serves reports whether the agent itself serves the protocol that p configures. Only servers do; a
// client agent at most relays the connections.
func serves(c *config.Config, p *config.Protocol) bool { return c.Server && len(p.Addrs) > 0 }

// Token is like token, and waits for the primary datacenter if necessary.
func (p protocol) Token(secret string, verified [][]*x509.Certificate) (string, error) {
	return p.token(secret, verified, true)
}

// token returns the secret of the ACL token to use for a client. That is the secret that the client
// has sent, or else the token that the configuration maps to the client's verified certificate, or
// else the protocol's default token. verified holds the verified chains of that certificate.
//
// If wait is false, it fails with [mvcc.NotReady] instead of waiting for the primary datacenter.
func (p protocol) token(secret string, verified [][]*x509.Certificate, wait bool) (string, error) {
	if secret != "" || !p.config.ACL.Enabled {
		return secret, nil
	}
	c := p.settings(p.reload.running.Load())
	if len(verified) == 0 {
		return c.Token, nil
	}
	name := verified[0][0].Subject.CommonName
	accessor := c.CertificateTokens[name]
	if accessor == "" {
		return c.Token, nil
	}
	return p.secretOf(accessor, "certificate_tokens", name, wait)
}

// secretOf returns the secret of the token with an accessor ID, or a denial if there is no such
// token. key and name are for the error message: they are the configuration key, and the
// certificate or user name that the key maps to the accessor ID.
func (p protocol) secretOf(accessor, key, name string, wait bool) (string, error) {
	secret, err := p.store.Secret(accessor)
	if secret == "" && err == nil && p.secrets != nil {
		secret, err = p.secrets.Find(accessor, wait)
	}
	if secret == "" && err == nil {
		err = &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf("ACL not found: no token has the accessor ID that %s.%s lists for %q", p.port.name, key, name)}
	}
	return secret, err
}

// addStoreGauges adds gauges for the size and the quota of the etcd and ZooKeeper stores. It omits
// a store that this server does not serve, unless the store is in use.
func addStoreGauges(to map[string]float64, c *config.Config, v *state.View) {
	add := func(name string, p *config.Protocol, inUse bool, bytes int64) {
		if serves(c, p) || inUse {
			to["muster."+name+".store_bytes"], to["muster."+name+".quota_bytes"] = float64(bytes), float64(p.QuotaBytes)
		}
	}
	add("etcd", &c.Etcd.Protocol, v.Etcd.InUse(), v.Etcd.Bytes())
	add("zookeeper", &c.ZooKeeper.Protocol, v.Znodes.InUse(), v.Znodes.Bytes())
}
