package doctor

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/incident"
)

// cause explains why agents cannot communicate, and gives the remedy and a command to run. The
// texts contain no host names, so they can be shown to any caller regardless of ACLs.
type cause struct{ text, fix, command string }

var (
	otherKey = cause{"the gossip encryption keys differ",
		"Change only the agent that is cut off: give it the cluster's key in encrypt, or none if the cluster has none. Delete serf/local.keyring in its data directory, and restart it. " +
			"If that directory came from Consul, delete gossip/local.keyring instead, because a return to Consul needs the files in serf/. " +
			"To enable encryption in a running cluster, see " + gossipProcedure + ".", "muster keyring -list"}
	otherCluster = cause{"the agents belong to different clusters",
		"Check retry_join. Before you change a server, run \"muster doctor\" at the servers of both sides, which compares their data. " + twoClustersFix +
			" A client agent moves by itself once its servers have stopped.", logCommand}
	otherHistory = cause{"a recovery has left two clusters", twoClustersFix, logCommand}
	noListener   = cause{"the connection is refused, so the agent is stopped or a firewall rejects it",
		"Find out on its host why the agent stopped, and start it. If it is running, check the firewall, bind_addr and advertise_addr.", hostDoctorCommand}
	blocked = cause{"the host is down, a firewall drops the traffic, or the address is wrong",
		"Check that the host is running. If it is, open the port in the firewalls of both hosts, and check advertise_addr.", firewallCommand}
	noJoinList = cause{"it knows no server, and retry_join is not set", "List the servers in retry_join, and restart the agent.", restartCommand}

	sameID = cause{"two hosts have the same node ID, as cloned machines do",
		"Keep the host that the cluster has been using: the original of a clone, or the new host after a move. Of two servers, that is the one with the cluster's latest data. " +
			"Stop the other host's agent, move its data directory away, and give it its own node_name and node_id.", logCommand}
	sameName   = cause{"two hosts have the same node name", "Give the new host its own node_name, and restart its agent.", logCommand}
	oldRelease = cause{"its release is too old to run beside the other agents",
		"Upgrade that agent. To upgrade a whole cluster from such a release, see " + oldReleaseProcedure + ".", "muster version"}
	otherDatacenter = cause{"the datacenter names differ", "On the agent that cannot join, correct the datacenter setting, or retry_join if it names another datacenter's servers.", logCommand}
	otherPool       = cause{"the LAN and WAN gossip ports are confused", "Use the LAN port in retry_join, and the WAN port in retry_join_wan.", logCommand}
	outsideCIDRs    = cause{"the address is outside serf_lan_allowed_cidrs", "Add its network to that setting on the other agents, and restart them. " + oneAtATime, logCommand}
	tooMany         = cause{"a connection limit is reached", "Raise limits.rpc_max_conns_per_client on the servers.", logCommand}
	unresolved      = cause{"the names in retry_join do not resolve", "Correct retry_join or the host's resolver.", logCommand}
	lookupFails     = cause{"the lookup of an entry in retry_join fails", "Correct the cause that the agent's log names; see docs/operations/cluster.md#cloud-auto-join.", logCommand}
	noCloudKey      = cause{"it has no valid credentials for the cloud in retry_join", "Give the instance a role or a service account, or renew the credentials that the agent uses.", logCommand}
	cloudDenies     = cause{"it lacks the permission to list the cloud's instances", "Grant ec2:DescribeInstances on AWS, or compute.instances.list on Google Cloud.", logCommand}
	noInstance      = cause{"no running instance has the tag in retry_join and a usable address", "Start and tag the servers, or correct the tag, region, zones or addr_type in retry_join.", logCommand}
	noResponse      = cause{"no agent responds at the addresses in retry_join",
		"List the current servers with their gossip port in retry_join, start them, and open that port in the firewall.", logCommand}

	expired   = cause{"a TLS certificate has expired or is not valid yet", "Check the clocks. " + renewFix("the host"), renewCommand}
	untrusted = cause{"a TLS certificate is signed by a CA that the other side does not trust", installFix, logCommand}
	wrongName = cause{"the caller's datacenter or domain setting does not match the name in the server's TLS certificate",
		"Check the datacenter and domain settings. " + installFix, logCommand}
	tlsRejected = cause{"the TLS handshake is rejected", "Certificates must allow both server and client authentication. " + installFix, logCommand}

	tlsMismatch = cause{"the TLS settings do not match", "Undo the latest change of the tls settings. Then enable TLS in " + tlsRounds, logCommand}
	noFiles     = cause{"the limit of open files is reached", filesFix, logCommand}
	otherServer = cause{"another server responds at that address", "Correct advertise_addr.", logCommand}
	noLocalPort = cause{"the caller has run out of local ports, or lost its address", "Stop the process that leaks connections, and check net.ipv4.ip_local_port_range and bind_addr.", "ss -s; ip address"}
	noRoute     = cause{"the host is down, there is no route, or a firewall rejects the traffic", "Check that the host is running. If it is, check the routes, netmasks and firewalls of both hosts, and advertise_addr.", "ip route; " + firewallCommand}
)

// pathCauses maps each way in which a gossip probe can fail to its explanation and remedy.
var pathCauses = map[gossip.PathFault]cause{
	gossip.PathNoUDP:        {"UDP is blocked, although TCP works", "Open the gossip port for UDP in both directions.", firewallCommand},
	gossip.PathNoTCP:        {"TCP is blocked, although UDP works", "Open the gossip port for TCP in both directions.", firewallCommand},
	gossip.PathSilent:       {"neither TCP nor UDP gets through, so " + blocked.text, blocked.fix, blocked.command},
	gossip.PathClosed:       noListener,
	gossip.PathHung:         {"the host accepts connections, but the agent is starved of CPU time, frozen or out of file descriptors", cpuFix + " Resume or restart a frozen agent.", hostDoctorCommand},
	gossip.PathRejected:     {"the agent at that address has another name, or its serf_lan_allowed_cidrs excludes the caller", "Check node_name, advertise_addr and serf_lan_allowed_cidrs.", logCommand},
	gossip.PathOtherKey:     otherKey,
	gossip.PathOtherCluster: otherCluster,
	gossip.PathLossy:        {"many UDP packets are lost or late", "Check the network for packet loss, and the host's load.", "ip -s link; uptime"},
	gossip.PathSmallOnly:    {"small packets pass, but large ones are lost, so the MTU is too high for the path", "Lower the MTU of the interfaces, or let ICMP messages about fragmentation through.", "ip link"},
	gossip.PathSlow:         {"the network latency is too high for one datacenter", "Repair the network, or give distant hosts their own datacenter.", "ping ADDRESS"},
}

const installFix = `Install the host's own certificate and the cluster's CA with "muster setup host".`

// joinFaults lists the known kinds of join errors with their explanations. One join error can
// contain several kinds, one for each address that the agent tried. The first matching entry
// applies.
var joinFaults = []struct {
	kind incident.Kind
	cause
}{
	{incident.OldRelease, oldRelease}, {incident.SameID, sameID}, {incident.SameName, sameName}, {incident.OtherKey, otherKey}, {incident.OtherDatacenter, otherDatacenter},
	{incident.OtherHistory, otherHistory}, {incident.OtherCluster, otherCluster}, {incident.OtherPool, otherPool}, {incident.OutsideCIDRs, outsideCIDRs},
	{incident.CloudCredentials, noCloudKey}, {incident.CloudDenied, cloudDenies}, {incident.NoInstance, noInstance}, {incident.Lookup, lookupFails},
	{incident.Unresolved, unresolved}, {incident.NoResponse, noResponse},
}

func joinFaultOf(err error) incident.Kind {
	for _, f := range joinFaults {
		if f.kind.In(err) {
			return f.kind
		}
	}
	return ""
}

func isJoinFault(kind incident.Kind) bool {
	_, ok := joinFaultCause(kind)
	return ok
}

func joinFaultCause(kind incident.Kind) (cause, bool) {
	for _, f := range joinFaults {
		if f.kind == kind {
			return f.cause, true
		}
	}
	return cause{}, false
}

// joinCause explains a failed join from the kind of its error. If the kind is unknown, it falls
// back to matching the error's text.
func joinCause(kind incident.Kind, text string) cause {
	if c, ok := joinFaultCause(kind); ok {
		return c
	}
	return causeOf(text)
}

// errorCauses classifies join and dial errors by substrings of their text. It is the fallback for
// errors that arrive as nothing but text, because they come from a library or have passed through
// one. The first matching entry applies.
var errorCauses = []struct {
	signs []string
	cause
}{
	{[]string{"two nodes have the ID", "and the node ID"}, sameID},
	{[]string{"two nodes have the name", "it is reserved for"}, sameName},
	{[]string{"gossip key"}, otherKey},
	{[]string{"it is in datacenter"}, otherDatacenter},
	{[]string{"belongs to cluster", "another cluster"}, otherCluster},
	{[]string{"WAN"}, otherPool},
	{[]string{"allowed_cidrs"}, outsideCIDRs},
	{[]string{"expired", "not valid before"}, expired},
	{[]string{"trusted CA", "trust its CA"}, untrusted},
	{[]string{"is valid for", "not valid for any", "Common Name", "verify_server_hostname"}, wrongName},
	{[]string{"verify_incoming", "verify_outgoing", "tls_min_version", "does not use TLS"}, tlsMismatch},
	{[]string{"certificate", "tls:"}, tlsRejected},
	{[]string{"too many connections"}, tooMany},
	{[]string{"too many open files"}, noFiles},
	{[]string{"wrong target"}, otherServer},
	{[]string{"handshake"}, cause{"the connection opens, but the handshake stalls", "Check the server's load, the network's MTU, and any proxy in between.", logCommand}},
	{[]string{"cannot resolve", "resolves to an address"}, unresolved},
	{[]string{"Failed to join", "only this agent responded"}, noResponse},
	{[]string{"cannot assign requested address"}, noLocalPort},
	{[]string{"network is unreachable", "no route to host", "connect: invalid argument", "unreachable host", "unreachable network"}, noRoute},
	{[]string{"connection refused", "actively refused"}, noListener},
	{[]string{"dial ", "deadline exceeded"}, blocked},
}

// noJoinListError is the [Report.JoinError] of an agent that has no address to join. The text must
// never change, because agents of other releases send it and compare it.
const noJoinListError = "it knows no server, and retry_join is not set"

func causeOf(err string) cause {
	if err == noJoinListError {
		return noJoinList
	}
	for _, c := range errorCauses {
		if slices.ContainsFunc(c.signs, func(sign string) bool { return strings.Contains(err, sign) }) {
			return c.cause
		}
	}
	return cause{"the connection fails", "The logs of both agents have the cause.", logCommand}
}
