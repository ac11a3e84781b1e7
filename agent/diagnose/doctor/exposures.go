package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
)

// gossipExposure is the kind code for a gossip port that accepts unencrypted traffic. Unlike the
// other unprotected ports, it cannot be detected from the configuration alone.
const gossipExposure = "gossip-unencrypted"

const serverPortExposure = "server-port-open"

// maxOldMembers limits the names in [Report.OldMembers].
const maxOldMembers = 10

// exposure declares a kind of finding about an unprotected port. The remedy in k must be safe for a
// running cluster, so it differs from the advice that an agent logs when it starts.
func exposure(k kind) *kind {
	k.severity, k.check, k.deliberate = warning, checkPort, true
	return declare(k)
}

func switchToTLS(protocol, key string) string {
	return fmt.Sprintf("With %s = true, the port rejects plaintext clients. Set it on one server, restart that, and move the %s clients there with TLS before you change the other agents. %s", key, protocol, oneAtATime)
}

var exposureKinds = []*kind{
	exposure(kind{code: gossipExposure, grantsAccess: true, title: "Any client that can reach the gossip port can join the pool, because gossip encryption is not enforced.",
		fix: "An agent that is restarted with only a key cannot rejoin. Generate one key, and enable it in " + gossipRounds + " " + oneAtATime, command: "muster keygen"}),
	exposure(kind{code: serverPortExposure, grantsAccess: true, title: "Any client that can reach the server port can impersonate an agent.",
		fix: "Gossip encryption also closes this port. Alternatively, enable mutual TLS in " + tlsRounds, command: newCACommand}),
	exposure(kind{code: "auto-encrypt-open", grantsAccess: true, title: "Any client that can reach the server port can obtain a client agent's certificate.",
		fix: aclRounds + " " + oneAtATime, command: validateCommand}),
	exposure(kind{code: "http-open", grantsAccess: true, title: "Any client that can reach the HTTP port can read and change all data.",
		fix: aclRounds + ` If only programs on the agent's own host use the API, set addresses.http = "127.0.0.1" instead. ` + oneAtATime, command: validateCommand}),
	exposure(kind{code: "https-open", grantsAccess: true, title: "Any client that can reach the HTTPS port can read and change all data.",
		fix: aclRounds + " Alternatively, give every client a certificate, and only then set tls.https.verify_incoming = true. " + oneAtATime, command: validateCommand}),
	exposure(kind{code: "etcd-open", grantsAccess: true, title: "Any client that can reach the etcd port can use the etcd store.",
		fix: aclRounds + " " + oneAtATime, command: validateCommand}),
	exposure(kind{code: "zookeeper-open", grantsAccess: true, title: "Any client that can reach the ZooKeeper port can use the ZooKeeper store.",
		fix: aclRounds + " " + oneAtATime, command: validateCommand}),
	exposure(kind{code: "http-plaintext", title: "Tokens and data are sent to the HTTP port in plain text.",
		fix: `Set ports.https and a certificate in tls.https, and restart the agent. Move the clients on other hosts to HTTPS. Only then set addresses.http = "127.0.0.1", and restart it again. ` + oneAtATime, command: validateCommand}),
	exposure(kind{code: "etcd-plaintext", title: "Tokens and data are sent to the etcd port in plain text.",
		fix: switchToTLS("etcd", "tls.etcd.enabled"), command: validateCommand}),
	exposure(kind{code: "zookeeper-plaintext", title: "Tokens and data are sent to the ZooKeeper port in plain text.",
		fix: switchToTLS("ZooKeeper", "tls.zookeeper.enabled"), command: validateCommand}),
	exposure(kind{code: "xds-plaintext", title: "Tokens and data are sent to the xDS port in plain text.",
		fix: switchToTLS("xDS", "tls.xds.enabled"), command: validateCommand}),
}

func (f *findings) checkExposures(r Report) {
	for _, e := range r.Exposed {
		i := slices.IndexFunc(exposureKinds, func(k *kind) bool { return k.code == e.Kind })
		if i < 0 {
			f.skip(checkPort, "Agent %s reports an unprotected port that only a newer server can describe.", r.Node)
			continue
		}
		k := exposureKinds[i]
		found := apitype.Finding{Kind: k.code, Node: r.Node, Summary: fmt.Sprintf("On %s, %s.", r.Node, e.Problem), Fix: k.fix, Command: k.command}
		if k.code == serverPortExposure && len(r.OldMembers) > 0 {
			found.Fix, found.Command = f.oldMembersFix(r.OldMembers), "muster members"
		}
		f.relate(found, relation{terse: true})
	}
}

// oldMembersFix returns the remedy for a server port that is open because of the named members.
func (f *findings) oldMembersFix(names []string) string {
	fix := "The port closes once every running member proves the gossip key. "
	if names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !f.mayRead(acl.Node, name) }); len(names) > 0 {
		slices.Sort(names)
		fix += "These members do not prove it: " + strings.Join(names, ", ") + ". "
	}
	return fix + "Give such members encrypt_verify_incoming and encrypt_verify_outgoing."
}
