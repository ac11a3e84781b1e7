# A single server that listens only on the loopback address. For a cluster, replace
# this file with cluster-server.hcl or cluster-client.hcl from
# /usr/share/doc/muster/examples.
server           = true
bootstrap_expect = 1
bind_addr        = "127.0.0.1"
data_dir         = "/var/lib/muster"
