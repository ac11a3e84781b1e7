package config

import "slices"

var (
	quotaRange = &Range{1, 2 << 30}
	// requestRange limits max_request_bytes. The maximum is low enough that an encoded request fits
	// in a Raft log entry of 16 MiB.
	requestRange = &Range{1 << 10, 10 << 20}
)

// protocolKeys are the keys of the etcd, ZooKeeper and xDS front ends.
var protocolKeys = slices.Concat(
	sharedProtocolKeys("etcd", "etcd", "2379"),
	[]Key{
		{Path: "etcd.max_txn_ops", Type: Int, Range: &Range{1, 1 << 16}, Usage: "maximum number of comparisons in an etcd transaction. The same limit applies to the operations in each of its branches"},
		{Path: "etcd.advertise_client_urls", Type: Strings, Usage: "URLs of this server in etcd's member list; defaults to its listen address"},
		{Path: "etcd.auto_compaction", Type: String, Usage: "when the leader discards old revisions of etcd keys. `quota` discards them when the store nears its quota, a duration such as `1h` keeps them for that long, and `off` disables automatic compaction"},
		{Path: "etcd.progress_notify_interval", Type: Duration, Usage: "interval between progress notifications on idle watches that request them"},
	},
	sharedProtocolKeys("zookeeper", "ZooKeeper", "2181"),
	[]Key{
		{Path: "zookeeper.sasl_users", Type: StringMap, Secret: true, Reloadable: true, Usage: "passwords by user name, for SASL with DIGEST-MD5"},
		{Path: "zookeeper.sasl_tokens", Type: StringMap, Reloadable: true, Usage: "map from a SASL user name to the accessor ID of an ACL token. A client that logs in as that user gets that token's permissions"},
		{Path: "zookeeper.min_session_timeout", Type: Duration, Usage: "shortest session timeout that a client can negotiate"},
		{Path: "zookeeper.container_check_interval", Type: Duration, Usage: "interval between scans for container znodes that have no children. Such a znode is deleted if the next scan finds it unchanged"},
		{Path: "zookeeper.max_session_timeout", Type: Duration, Usage: "longest session timeout that a client can negotiate"},
	},
	portKeys("xds", "xDS", "8510", ""),
)

// sharedProtocolKeys returns the keys that the etcd and ZooKeeper front ends both have.
func sharedProtocolKeys(name, title, usualPort string) []Key {
	return append(portKeys(name, title, usualPort, ". On a client agent, which relays these connections to a server, this also restricts relaying to servers that require TLS"),
		Key{Path: "acl.tokens." + name, Type: String, Secret: true, Reloadable: true, Usage: "token that a server uses for " + title + " clients without credentials; defaults to the anonymous token"},
		Key{Path: name, Type: Object},
		Key{Path: name + ".quota_bytes", Type: Int, Range: quotaRange, Usage: "memory quota of the " + title + " store, in bytes. If the servers have different values, the leader's value applies"},
		Key{Path: name + ".max_request_bytes", Type: Int, Range: requestRange, Usage: "maximum size of one " + title + " request, in bytes"},
		Key{Path: name + ".certificate_tokens", Type: StringMap, Reloadable: true, Usage: "map from the common name of a verified client certificate to the accessor ID of an ACL token. A client with that certificate gets that token's permissions"},
	)
}

// portKeys returns the keys for the port, listen addresses, connection limit and TLS settings of an
// optional front end, such as etcd.
func portKeys(name, title, usualPort, tlsRemark string) []Key {
	override := func(field string, t Type, oneOf ...string) Key {
		return Key{Path: "tls." + name + "." + field, Type: t, OneOf: oneOf, Derived: t == Bool, Reloadable: true, Usage: "overrides `tls.defaults." + field + "` for the " + title + " port"}
	}
	return []Key{
		{Path: "ports." + name, Type: Int, Range: portRange, Flag: name + "-port", Usage: title + " client `port`, usually " + usualPort + "; -1 disables it"},
		{Path: "addresses." + name, Type: String, Usage: title + " listen addresses; overrides `client_addr`"},
		{Path: "limits." + name + "_max_conns_per_client", Type: Int, Range: natural, Reloadable: true, Usage: "maximum concurrent " + title + " connections per client address; 0 means unlimited"},
		{Path: "tls." + name, Type: Object},
		{Path: "tls." + name + ".enabled", Type: Bool, Derived: true, Usage: "require TLS on the " + title + " port. By default, a port that other hosts can reach is [as strict as the HTTP API](../operations/encryption.md#etcd-zookeeper-and-xds)" + tlsRemark},
		override("ca_file", String),
		override("ca_path", String),
		override("cert_file", String),
		override("key_file", String),
		override("verify_incoming", Bool),
		override("tls_min_version", String, tlsVersions...),
		override("tls_cipher_suites", String),
	}
}
