# A client agent for the cluster in cluster-server.hcl. Run one on each host that
# provides or uses services:
#
#     muster agent -config-file configs/cluster-client.hcl -config-file configs/service-web.hcl
#
# It runs the health checks of local services, syncs them to the servers, and serves
# HTTP and DNS to local clients. With the package, this file replaces
# /etc/muster.d/muster.hcl.

datacenter = "dc1"
server     = false

# Addresses of the servers, or of any other agents in the cluster.
retry_join     = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
retry_interval = "10s"

# Services and checks registered through the API are stored here across restarts.
data_dir = "/var/lib/muster"

# The gossip encryption key, if the servers use one.
# encrypt = "..."

client_addr = "127.0.0.1"

# By default, SIGTERM and "systemctl stop" make the agent leave the cluster, which
# deregisters its services, and "systemctl restart" does not. If false, a stopped
# agent is marked as failed, and its services are critical until it returns.
# leave_on_terminate = false

# Allow script checks in configuration files, but not through the HTTP API.
enable_local_script_checks = true

log_level = "info"
