# A server that keeps its state on disk:
#
#     muster agent -config-file configs/server.hcl
#
# server.json is the JSON equivalent. To validate a file before using it:
#
#     muster validate configs/server.hcl

# The datacenter is part of DNS names, such as web.service.dc1.consul.
datacenter = "dc1"
node_name  = "server1"

# A single server, which elects itself leader.
server           = true
bootstrap_expect = 1

# The data directory is created if necessary, and must be writable by the agent.
data_dir = "/var/lib/muster"

# The address for cluster traffic: a local IP address, or a template such as "{{
# GetInterfaceIP \"eth0\" }}".
bind_addr = "127.0.0.1"

# The addresses for HTTP and DNS. Without ACLs every client has write access, so
# keep the loopback address.
client_addr = "127.0.0.1"

ports {
  http     = 8500 # HTTP API
  dns      = 8600 # DNS, over UDP and TCP
  server   = 8300 # Raft and RPC
  serf_lan = 8301 # LAN gossip
  serf_wan = -1   # WAN gossip, disabled
}

# trace, debug, info, warn or error.
log_level = "info"

# Remain a cluster member after SIGTERM or SIGINT.
leave_on_terminate      = false
skip_leave_on_interrupt = true

# A PID file, for scripts that send signals. SIGHUP reloads the configuration.
#
# pid_file = "/run/muster.pid"

performance {
  # Raft timeouts, in units of 500 ms. Higher values tolerate slower disks and
  # networks, but lengthen elections.
  raft_multiplier = 2
}

limits {
  # Maximum size of a KV value in bytes.
  kv_max_value_size = 524288

  # Maximum concurrent HTTP connections per client address. The default adapts to a low limit of open files.
  # http_max_conns_per_client = 2000
}
