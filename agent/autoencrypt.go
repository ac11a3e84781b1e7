package agent

import (
	"context"
	"errors"
	"net"
	"path/filepath"

	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/autoencrypt"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// openAutoEncrypt prepares a server to issue certificates, or a client agent to request one.
func (a *Agent) openAutoEncrypt() error {
	c := a.config
	switch {
	case c.AutoEncrypt.AllowTLS:
		a.issuer = &autoencrypt.Issuer{
			Datacenter: c.Datacenter, Domain: c.Domain, Count: a.telemetry.Count, Logger: a.part("auto_encrypt"),
			Stored: func() (certificate, key []byte) { return a.machine.View().CA() },
			Authorize: func(ctx context.Context, token, node string) error {
				_, _, err := a.store.Read(ctx, mvcc.ReadOptions{Token: token}, &catalog.CARootQuery{ForNode: node})
				return err
			},
		}
	case c.TLS.AutoEncrypt:
		dialer := rpc.Dialer{ID: a.id, Cluster: a.cluster.ID, Resolve: a.members.Resolve, Net: a.network.Dial, TLS: a.certs.Outgoing}
		cfg := autoencrypt.ClientConfig{
			Names:      autoencrypt.Names{Node: c.NodeName, DNS: c.AutoEncrypt.DNSNames, IPs: c.AutoEncrypt.IPAddresses},
			Datacenter: c.Datacenter, Token: a.access.agentToken, Servers: a.liveServerIDs, Dial: dialer.DialSigning, Root: a.caRoot,
			Certs: a.certs, Installed: func() { a.local.ServersUp() }, Logger: a.part("auto_encrypt"),
		}
		if a.dir != nil {
			cfg.Path = filepath.Join(a.dir.Path(), datadir.CertificateFile)
		}
		a.certClient = autoencrypt.NewClient(cfg)
	}
	return nil
}

// runAutoEncrypt starts the task that openAutoEncrypt prepared, if any.
func (a *Agent) runAutoEncrypt(g *group) {
	if a.issuer != nil {
		g.start("certificate issuer", untilStopped(func(ctx context.Context) error { return a.issuer.Serve(ctx, a.mux.Signing()) }))
	}
	if a.certClient != nil {
		g.start("certificate renewal", a.certClient.Run)
	}
}

// portSecurity returns the source of the server port's TLS settings.
func (a *Agent) portSecurity() func() rpc.Security {
	if a.issuer != nil {
		return a.issuer.Secure(rpc.SecuredBy(a.certs))
	}
	return rpc.SecuredBy(a.certs)
}

// resolveServer returns a server's address, unless the server would reject the connection for
// lack of a certificate.
func (a *Agent) resolveServer(id string) (string, error) {
	if a.certClient != nil && !a.certClient.Ready() {
		return "", errors.New("waiting for an auto_encrypt certificate")
	}
	return a.members.Resolve(id)
}

// onceCertified makes a listener close its connections while the agent waits for its first
// auto_encrypt certificate.
func (a *Agent) onceCertified(l net.Listener) net.Listener {
	if a.certClient == nil {
		return l
	}
	return a.certClient.Gate(l)
}

func (a *Agent) liveServerIDs() (ids []string) {
	for _, m := range a.pool.Servers() {
		if m.Status == gossip.Alive {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// caRoot reads the certificate of the auto_encrypt CA from any server. It is nil without a CA.
func (a *Agent) caRoot(ctx context.Context) ([]byte, error) {
	value, _, err := a.store.Read(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, &catalog.CARootQuery{})
	if root, _ := value.(*catalog.CARoot); root != nil {
		return root.Certificate, nil
	}
	return nil, err
}
