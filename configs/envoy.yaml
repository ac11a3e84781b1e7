# Envoy in front of the service "web". The local agent needs -xds-port=8510. See docs/integrations/xds.md.
#
#   envoy -c configs/envoy.yaml
node:
  id: edge-1
  cluster: edge
  metadata: {token: SECRET} # with ACLs: service:read and node:read
dynamic_resources:
  ads_config: {api_type: GRPC, transport_api_version: V3, grpc_services: [{envoy_grpc: {cluster_name: muster}}]}
static_resources:
  listeners:
    - name: web
      address: {socket_address: {address: 127.0.0.1, port_value: 8080}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: web
                route_config:
                  virtual_hosts: [{name: web, domains: ["*"], routes: [{match: {prefix: /}, route: {cluster: web}}]}]
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
  clusters:
    - name: web # the name of the service, or TAG.SERVICE
      type: EDS
      eds_cluster_config: {eds_config: {ads: {}, resource_api_version: V3}}
      lb_policy: ROUND_ROBIN # RANDOM ignores weights
      # Envoy's own checks notice a crash even while Muster's servers are down.
      health_checks: [{http_health_check: {path: /health}, interval: 5s, timeout: 5s, unhealthy_threshold: 2, healthy_threshold: 1}]
      ignore_health_on_host_removal: true # otherwise those checks keep drained endpoints
    - name: muster
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http2_protocol_options: {}}
      load_assignment:
        cluster_name: muster
        endpoints: [{lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8510}}}}]}]
