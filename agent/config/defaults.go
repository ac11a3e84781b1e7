package config

// builtIn is the source name in the positions of default values.
const builtIn = "the defaults"

// defaults holds the default settings, in HCL. They pass through the same validation as a user's
// file. A key that is not listed here defaults to its zero value, or is derived from other
// settings.
const defaults = `
datacenter   = "dc1"
bind_addr    = "0.0.0.0"
client_addr  = "127.0.0.1"
domain       = "consul."
log_level    = "INFO"

disable_host_node_id = true

ports {
  dns      = 8600
  http     = 8500
  https    = -1
  dns_tls  = -1
  server   = 8300
  serf_lan = 8301
  serf_wan = 8302

  etcd      = -1
  zookeeper = -1
  xds       = -1
}

etcd {
  quota_bytes              = 536870912
  max_request_bytes        = 1572864
  max_txn_ops              = 128
  auto_compaction          = "quota"
  progress_notify_interval = "5s"
}

zookeeper {
  quota_bytes         = 268435456
  max_request_bytes   = 1048576
  min_session_timeout = "4s"
  max_session_timeout = "60s"
  container_check_interval = "30s"
}

log_rotate_duration = "24h"
syslog_facility     = "LOCAL0"

telemetry {
  metrics_prefix            = "consul"
  filter_default            = true
  prometheus_retention_time = "24h"
  retry_failed_connection   = true
}

retry_interval        = "30s"
reconnect_timeout     = "72h"
retry_interval_wan    = "30s"
reconnect_timeout_wan = "72h"
server_rejoin_age_max = "168h"

encrypt_verify_incoming = true
encrypt_verify_outgoing = true

gossip_lan {
  gossip_interval = "200ms"
  gossip_nodes    = 3
  probe_interval  = "1s"
  probe_timeout   = "500ms"
  suspicion_mult  = 4
  retransmit_mult = 4
}

gossip_wan {
  gossip_interval = "500ms"
  gossip_nodes    = 3
  probe_interval  = "5s"
  probe_timeout   = "3s"
  suspicion_mult  = 6
  retransmit_mult = 4
}

autopilot {
  cleanup_dead_servers      = true
  last_contact_threshold    = "200ms"
  max_trailing_logs         = 250
  min_quorum                = 0
  server_stabilization_time = "10s"
}

dns_config {
  allow_stale                    = true
  max_stale                      = "87600h"
  recursor_timeout               = "2s"
  recursor_strategy              = "sequential"
  udp_answer_limit               = 3
  enable_additional_node_meta_txt = true
  soa {
    refresh = 3600
    retry   = 600
    expire  = 86400
    min_ttl = 0
  }
}

http_config {
  use_cache = true
}

default_query_time = "300s"
max_query_time     = "600s"

discovery_cache_max_age = "72h"

check_update_interval = "5m"
session_ttl_min       = "10s"
check_output_max_size = 4096
disable_remote_exec   = true

raft_snapshot_threshold = 16384
raft_snapshot_interval  = "30s"
raft_trailing_logs      = 10240

performance {
  raft_multiplier  = 2
  leave_drain_time = "5s"
  rpc_hold_timeout = "7s"
}

limits {
  etcd_max_conns_per_client      = 4096
  zookeeper_max_conns_per_client = 200
  xds_max_conns_per_client       = 2000

  http_max_conns_per_client = 2000
  https_handshake_timeout   = "5s"
  rpc_max_conns_per_client  = 100
  memory_bytes              = 0
  rpc_handshake_timeout     = "5s"
  rpc_client_timeout        = "60s"
  rpc_rate                  = -1.0
  rpc_max_burst             = 1000
  request_limits {
    mode       = "disabled"
    read_rate  = -1.0
    write_rate = -1.0
  }
  kv_max_value_size         = 524288
  txn_max_req_len           = 524288
}

acl {
  default_policy = "allow"
  down_policy    = "extend-cache"
  token_ttl      = "30s"
}
`

// devDefaults holds the settings with which the -dev flag overrides the defaults.
const devDefaults = `
server       = true
bootstrap    = true
bind_addr    = "127.0.0.1"
log_level    = "DEBUG"
enable_debug = true

ui_config {
  enabled = true
}

disable_keyring_file = true

gossip_lan {
  gossip_interval = "100ms"
  probe_interval  = "100ms"
  probe_timeout   = "100ms"
}

performance {
  raft_multiplier = 1
}
`

// defaultMultiplier is used when performance.raft_multiplier is explicitly set to zero.
const defaultMultiplier = 2
