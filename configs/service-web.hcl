# A service definition. Copy it to the configuration directory, or register it:
#
#     muster services register configs/service-web.hcl
#
# The instance then resolves as web.service.consul and, by its tag, as
# primary.web.service.consul.
service {
  # All instances of a service share a name. The ID must be unique per agent, and
  # defaults to the name.
  name = "web"
  id   = "web-1"
  tags = ["primary", "v1"]
  port = 8080

  # The address defaults to that of the node.
  # address = "10.0.0.5"

  # Service metadata, which catalog queries can filter on.
  meta {
    team    = "shop"
    version = "1.4.2"
  }

  # Load balancing weights in SRV records, by health status.
  weights {
    passing = 10
    warning = 1
  }

  # A 2xx response is passing, 429 is a warning, and anything else is critical.
  # Critical instances are excluded from DNS responses.
  check {
    id       = "web-health"
    name     = "HTTP on port 8080"
    http     = "http://127.0.0.1:8080/health"
    method   = "GET"
    interval = "10s"
    timeout  = "2s"

    header {
      User-Agent = ["muster"]
    }

    # This would tolerate two failures, but keep a crashed instance in DNS for two
    # intervals instead of a quarter of a second.
    # failures_before_critical = 3
  }
}
