# Spring Cloud Consul with the agent on the application's host. See docs/integrations/integrations.md#spring-cloud.
# It needs spring-cloud-starter-consul-discovery, spring-cloud-starter-consul-config and spring-boot-starter-actuator.
spring:
  application:
    name: shop
  config:
    import: "consul:" # the keys below config/shop/ and config/application/
  cloud:
    consul:
      host: 127.0.0.1
      port: 8500
      config:
        acl-token: ${MUSTER_HTTP_TOKEN:}
      discovery:
        acl-token: ${MUSTER_HTTP_TOKEN:}
        prefer-ip-address: true
        query-passing: true # otherwise failing instances get calls
        consistency-mode: stale # otherwise calls fail while the servers are down
    loadbalancer:
      configurations: weighted # follows "muster traffic set -weight-meta=weight"
      cache:
        ttl: 10s # a crashed instance gets calls for this long; -idle of "muster drain" must not be shorter
    discovery:
      client:
        health-indicator:
          enabled: false # see below

# The application's health must not depend on that of the servers.
management:
  health:
    consul:
      enabled: false
