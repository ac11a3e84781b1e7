package doctor

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/api"
)

// GossipExposure is the kind of the exposure that the configuration alone does not show.
const GossipExposure = "gossip-unencrypted"

// exposureKind describes a kind of [config.Exposure]. Its remedy is for a running cluster, unlike the one that an agent logs at its start.
type exposureKind struct {
	cause
	// grantsAccess is set if a client needs nothing but a route to the port.
	grantsAccess bool
	// sign is a part of the problem and remedy that agents before 0.7 send without a kind.
	sign string
}

func switchToTLS(protocol, key string) string {
	return fmt.Sprintf("With %s = true, the port rejects plaintext clients. Set it on one server, restart that, and move the %s clients there with TLS before you change the other agents. %s", key, protocol, oneAtATime)
}

var exposureKinds = map[string]exposureKind{
	GossipExposure: {cause{"Any client that can reach the gossip port can join the pool, because gossip encryption is not enforced.",
		"An agent that is restarted with only a key cannot rejoin. Generate one key, and enable it in " + gossipRounds + " " + oneAtATime, "muster keygen"}, true, "join the gossip pool"},
	"server-port-open": {cause{"Any client that can reach the server port can impersonate an agent.",
		"Enable mutual TLS in " + tlsRounds, newCACommand}, true, "impersonate an agent"},
	"auto-encrypt-open": {cause{"Any client that can reach the server port can obtain a client agent's certificate.",
		aclRounds + " " + oneAtATime, validateCommand}, true, "(auto_encrypt.allow_tls)"},
	"http-open": {cause{"Any client that can reach the HTTP port can read and change all data.",
		aclRounds + ` If only programs on the agent's own host use the API, set addresses.http = "127.0.0.1" instead. ` + oneAtATime, validateCommand}, true, "to allow only local clients"},
	"https-open": {cause{"Any client that can reach the HTTPS port can read and change all data.",
		aclRounds + " Alternatively, give every client a certificate, and only then set tls.https.verify_incoming = true. " + oneAtATime, validateCommand}, true, "tls.https.verify_incoming"},
	"etcd-open":      {cause{"Any client that can reach the etcd port can use the etcd store.", aclRounds + " " + oneAtATime, validateCommand}, true, "use the etcd store"},
	"zookeeper-open": {cause{"Any client that can reach the ZooKeeper port can use the ZooKeeper store.", aclRounds + " " + oneAtATime, validateCommand}, true, "use the ZooKeeper store"},
	"http-plaintext": {cause{"Tokens and data are sent to the HTTP port in plain text.",
		`Set ports.https and a certificate in tls.https, and restart the agent. Move the clients on other hosts to HTTPS. Only then set addresses.http = "127.0.0.1", and restart it again. ` + oneAtATime,
		validateCommand}, false, "set ports.https"},
	"etcd-plaintext":      {cause{"Tokens and data are sent to the etcd port in plain text.", switchToTLS("etcd", "tls.etcd.enabled"), validateCommand}, false, "tls.etcd.enabled"},
	"zookeeper-plaintext": {cause{"Tokens and data are sent to the ZooKeeper port in plain text.", switchToTLS("ZooKeeper", "tls.zookeeper.enabled"), validateCommand}, false, "tls.zookeeper.enabled"},
	"xds-plaintext":       {cause{"Tokens and data are sent to the xDS port in plain text.", switchToTLS("xDS", "tls.xds.enabled"), validateCommand}, false, "tls.xds.enabled"},
}

// exposureKindOf returns the kind of an exposure. It uses the text only if the agent has sent no kind.
func exposureKindOf(e config.Exposure) string {
	for name, k := range exposureKinds {
		if e.Kind == "" && strings.Contains(e.Problem+e.Fix, k.sign) {
			return name
		}
	}
	return e.Kind
}

func (f *findings) checkExposures(r Report) {
	for _, e := range r.Exposed {
		name := exposureKindOf(e)
		k, known := exposureKinds[name]
		if !known {
			f.skip(checkPort, "Agent %s reports an unprotected port that only a newer server can describe.", r.Node)
			continue
		}
		f.relate(api.Finding{Severity: warning, Check: checkPort, Kind: name, Node: r.Node,
			Summary: fmt.Sprintf("On %s, %s.", r.Node, e.Problem), Fix: k.fix, Command: k.command}, relation{terse: true})
	}
}
