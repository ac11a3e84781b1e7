# One server of a three-server cluster. Use the same file on all three hosts, here
# 10.0.0.11, 10.0.0.12 and 10.0.0.13:
#
#     muster agent -config-file configs/cluster-server.hcl
#
# The first election waits for all three servers. After that, the cluster needs a
# quorum of two. Other hosts use cluster-client.hcl. With the package, this file
# replaces /etc/muster.d/muster.hcl. docs/operations/secure-cluster.md adds ACLs and TLS.

datacenter = "dc1"

# The node name must be unique. It defaults to the host name.
# node_name = "server1"

server           = true
bootstrap_expect = 3

# Agents to join, retried until one responds. The other members are discovered
# through gossip. The list may include this host, and a DNS name expands to all of
# its addresses.
retry_join     = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
retry_interval = "10s"

# A server that loses this directory rejoins as a new server and replicates the
# state from the others.
data_dir = "/var/lib/muster"

# The address for cluster traffic, which may change between restarts. By default the
# agent binds all addresses and advertises the host's only private address.
# bind_addr = "{{ GetInterfaceIP \"eth0\" }}"

# The gossip encryption key, identical on all agents. Generate one with: muster
# keygen
# encrypt = "..."

# The addresses for HTTP and DNS. This sample does not enable ACLs, so keep the
# loopback address and run an agent on each host that has clients.
client_addr = "127.0.0.1"

ports {
  serf_wan = -1 # WAN gossip, disabled
}

performance {
  # Raft timeouts, in units of 500 ms. 1 detects a failed leader fastest, and needs
  # dedicated disks and a reliable network.
  raft_multiplier = 1
}

# Initial Autopilot settings of a new cluster. Change them later with "muster
# operator autopilot set-config".
autopilot {
  # Remove a failed server once a replacement has joined. At least three voters
  # remain, and no fewer than bootstrap_expect or min_quorum.
  cleanup_dead_servers = true
  min_quorum           = 3

  # How long a new server must be healthy before it becomes a voter.
  server_stabilization_time = "10s"
}

log_level = "info"
