package agent

import (
	"slices"

	"github.com/muster-sd/muster/agent/access"
	"github.com/muster-sd/muster/agent/explain"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/logging"
	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/agent/operator"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/telemetry"
	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/dnsserver"
)

// openStore creates the store that all front ends share.
func (a *Agent) openStore() error {
	c := a.config
	a.store = store.New(a.undo.context("response caches"), store.Config{
		Node: c.NodeName, Replica: a.replica, Forward: a.forward, Remote: a.remote,
		Tokens: a.access.tokens, Rights: a.access.rights,
		Down: access.Down{Policy: c.ACL.DownPolicy, TTL: c.ACL.TokenTTL, Open: c.ACL.Open},
		Took: a.telemetry.Took, Copies: &a.copied, Now: a.network.now,
	})
	return nil
}

// openHTTP creates the HTTP API and the watches that use it.
func (a *Agent) openHTTP() error {
	c := a.config
	deps := api.Deps{
		Config: api.Config{
			Datacenter:       c.Datacenter,
			NodeName:         c.NodeName,
			Zone:             c.Zone(),
			Pretty:           c.Dev,
			MaxValueSize:     c.KVMaxValueSize,
			MaxTxnSize:       c.TxnMaxReqLen,
			MinSessionTTL:    c.SessionTTLMin,
			DefaultQueryTime: c.DefaultQueryTime,
			MaxQueryTime:     c.MaxQueryTime,
			NoCoordinates:    c.DisableCoordinates,
			ResponseHeaders:  c.HTTPResponseHeaders,
			BlockEndpoints:   c.HTTPBlockEndpoints,
			AllowWriteFrom:   c.HTTPAllowWriteFrom,
			UseCache:         c.HTTPUseCache,
			AllowUnprintable: c.DisableHTTPUnprintableCharFilter,
			Debug:            c.EnableDebug,
			UIPath:           c.UIPath,

			DiscoveryMaxStale:  c.DiscoveryMaxStale,
			TranslateAddresses: c.TranslateWANAddrs,
		},
		Store:  a.store,
		Status: a.status,
		Local:  a.local,
		Agent:  about{a.describer, a.joiner, a.reload, a.life, a.logger},

		Operator: &operator.Operator{
			Store: a.store, Servers: a.forward, Remote: a.remote, Server: a.servers, Initial: initialAutopilot(c), Logger: a.logger,
		},
		Remote:          a.remoteForHTTP(),
		Snapshots:       a.archives,
		MigrationStatus: state.Payload[migration.Status],
		Keyring:         operator.Keyring{Pool: a.pool},
		Federation:      a.federation(),
		Events:          a.events,
		Why: &explain.Explainer{
			Store: a.store, Local: a.local, Pool: a.pool, Datacenter: c.Datacenter, Node: c.NodeName, Zone: c.Zone(), XDSOmits: xdsOmits(c),
			OnlyPassing: func() bool { return a.reload.running.Load().DNS.OnlyPassing },
			DNS:         func() *dnsserver.Server { return a.dns },
		},

		Telemetry: struct {
			*telemetry.Registry
			*logging.Monitors
		}{a.telemetry, a.monitors},
		Logger: a.part("http"),
	}
	a.access.forHTTP(&deps, a.store)
	handler, err := api.New(deps)
	if err != nil {
		return err
	}
	a.handler = handler
	a.watches = watch.NewSet(askItself(handler), a.part("watch"))
	a.watches.Load(c.Watches)
	return nil
}

// openDNS creates the DNS server, if it has a listener.
func (a *Agent) openDNS() (err error) {
	c := a.config
	if len(a.sockets.DNSPackets)+len(a.sockets.DNSTLS)+len(a.sockets.HTTPS) == 0 {
		return nil
	}
	a.dns, err = dnsserver.New(dnsserver.Config{
		Datacenter:   c.Datacenter,
		NodeName:     c.NodeName,
		LocalityZone: c.Zone(),
		Domain:       c.Domain,
		AltDomain:    c.AltDomain,
		Settings:     dnsSettings(c),
		PacketConns:  a.sockets.DNSPackets,
		Listeners:    slices.Concat(a.sockets.DNSStreams, a.sockets.DNSTLS),
		Lookup:       a.access.forDNS(a.store.Cached()),
		Measure:      a.telemetry.DNS,
		Limited:      func(t dnsserver.Transport) { a.telemetry.DNSLimited(t == dnsserver.UDP) },
		CountStale:   func() { a.telemetry.Count("dns.stale_queries") },
		Logger:       a.part("dns"),

		Federated: true, TranslateAddresses: c.TranslateWANAddrs,
	})
	return err
}
