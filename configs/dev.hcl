# A configuration for trying Muster on one machine:
#
#     muster agent -dev -config-file configs/dev.hcl -config-file configs/service-web.hcl
#
# -dev runs a single in-memory server on the loopback address. The settings below
# override its defaults.

# The name of this node in the catalog. It defaults to the host name.
node_name = "dev"

# Node metadata, which catalog queries can filter on.
node_meta {
  purpose = "development"
}

# These are the default ports. Agents on the same host need different ones, and -1
# disables a port.
ports {
  http = 8500
  dns  = 8600
}

dns_config {
  # The DNS TTL of service records. "*" matches every service.
  service_ttl {
    "*" = "0s"
  }

  # If true, instances with a warning are excluded too. Critical instances are
  # always excluded.
  only_passing = false
}

# A check that belongs to no service applies to the whole node: while it is critical,
# DNS returns none of the node's services. This one needs a request to
# PUT /v1/agent/check/pass/heartbeat at least once a minute.
#
# check {
#   id   = "heartbeat"
#   name = "Heartbeat"
#   ttl  = "60s"
# }
