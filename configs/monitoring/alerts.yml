# Prometheus alerting rules for the job "muster" in prometheus.yml. docs/operations/monitoring.md
# describes how to respond to each alert.
#
# One event stays in a range such as [2m] for that long, so "for" must be well above the range.
# The ranges require a scrape interval of at most a minute.
groups:
  - name: muster
    rules:
      - alert: MusterAgentDown
        expr: up{job="muster"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The agent {{ $labels.instance }} cannot be reached.

      # Stopped servers export nothing, so no other rule about servers can fire. The second
      # term covers other job names, and targets that were discovered through Muster itself.
      - alert: MusterAllServersDown
        expr: >-
          count by (job) (up{job="muster"} or count_over_time(consul_server_isLeader[1d]))
          unless count by (job) (consul_server_isLeader)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No server can be reached.

      - alert: MusterNoLeader
        expr: sum by (job) (consul_server_isLeader) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader and cannot accept writes.

      - alert: MusterServerUnhealthy
        expr: max by (job) (consul_autopilot_healthy) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Autopilot reports an unhealthy server.

      - alert: MusterACLReplicationFails
        expr: muster_acl_replication_healthy == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot replicate ACLs from the primary datacenter."

      - alert: MusterNoServerMayFail
        expr: max by (job) (consul_autopilot_failure_tolerance) < 1 and on (job) max by (job) (consul_raft_peers) > 2
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The cluster will lose quorum if one more server fails.

      # Each restart of a server may cause one election.
      - alert: MusterManyElections
        expr: >-
          round(sum by (job) (increase(consul_raft_state_leader[1h]))) > 3
          unless round(sum by (job) (increase(consul_raft_state_leader[1h]))) - 3 <= sum by (job) (
          changes(process_start_time_seconds[1h]) and on (job, instance) count_over_time(consul_server_isLeader[1h]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Leadership changed {{ $value | printf "%.0f" }} times in an hour.

      - alert: MusterServersCrash
        expr: sum by (job) (max_over_time(muster_agent_crashes[5m]) and on (job, instance) count_over_time(consul_server_isLeader[5m])) >= 3
        labels: {severity: warning}
        annotations:
          summary: Servers have crashed {{ $value }} times in an hour.

      - alert: MusterBackupFails
        expr: muster_backup_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The backup job on {{ $labels.instance }} fails. "muster status" names the cause.

      - alert: MusterDockerUnreachable
        expr: muster_docker_unreachable == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read Docker's containers. If Docker is running, restart Muster's container."

      - alert: MusterSlowWrites
        expr: consul_raft_commitTime{quantile="0.99"} > 500
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of Raft commit latency is {{ $value | printf "%.0f" }} ms.

      - alert: MusterServerCutOff
        expr: muster_raft_silence > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The server {{ $labels.instance }} has had no contact with a leader for {{ $value | printf "%.0f" }} s.

      - alert: MusterServerImpaired
        expr: muster_raft_impaired == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The server {{ $labels.instance }} cannot store Raft entries, or its state differs from the cluster's.

      - alert: MusterServerBehind
        expr: consul_raft_last_index - consul_raft_applied_index > 1000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The server {{ $labels.instance }} has {{ $value | printf "%.0f" }} unapplied Raft log entries.

      - alert: MusterDiskFull
        expr: muster_disk_free_bytes / muster_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The disk of the server {{ $labels.instance }} has {{ $value | humanizePercentage }} free.

      - alert: MusterCertificateExpires
        expr: consul_agent_tls_cert_expiry < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.

      # A client agent renews its certificate while more than 32 hours remain.
      - alert: MusterAutoEncryptExpires
        expr: muster_auto_encrypt_cert_expiry < 86400 or muster_auto_encrypt_ca_expiry < 90 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The auto_encrypt certificate or CA of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.

      - alert: MusterRegistrationDenied
        expr: >-
          increase(consul_acl_blocked_service_registration[5m]) + increase(consul_acl_blocked_check_registration[5m])
          + increase(consul_acl_blocked_node_registration[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: ACLs prevent {{ $labels.instance }} from syncing its registrations to the catalog.

      - alert: MusterRequestsFail
        expr: >-
          sum by (job, instance) (rate(muster_http_errors_total{status=~"5.."}[2m]))
          > 0.05 * sum by (job, instance) (rate(consul_api_http_count[2m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 5% of HTTP requests to {{ $labels.instance }} fail.

      - alert: MusterNamesFail
        expr: sum by (job, instance) (rate(muster_dns_errors_total{code="SERVFAIL"}[2m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is returning SERVFAIL for DNS queries."

      - alert: MusterServersUnreachable
        expr: rate(consul_client_rpc_failed[2m]) > 0.1 * rate(consul_client_rpc[2m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 10% of RPC requests from {{ $labels.instance }} to servers fail.

      - alert: MusterGossipUnhealthy
        expr: consul_memberlist_health_score{network!="wan"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has degraded gossip health; its host or network may be overloaded."

      # The next three alerts fire once for each service, so that one can be silenced alone. One more alert, without
      # the label "service", stands for the services that the metrics do not name, as when the token lacks service:read.
      #
      # When a failed last instance is removed, the servers need up to 90 seconds to tell whether clients still look the
      # service up. The second term keeps an alert that is already firing from ending meanwhile.
      - alert: MusterServiceDown
        expr: |
          max by (job, service) (muster_service_down)
          or max by (job, service) (muster_service_vanished)
            and on (job, service) max_over_time(muster_service_down[3m])
            and on (job, service) ALERTS{alertname="MusterServiceDown", alertstate="firing"}
          or max by (job) (muster_services_unavailable) > 0
            unless count by (job) (max by (job, service) (muster_service_down)) >= max by (job) (muster_services_unavailable)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ with $labels.service }}Service {{ . }}{{ else }}A service{{ end }} has no available instance. "muster status" shows the cause.'

      - alert: MusterServiceVanished
        expr: |
          max by (job, service) (muster_service_vanished)
          or max by (job) (muster_services_vanished) > 0
            unless count by (job) (max by (job, service) (muster_service_vanished)) >= max by (job) (muster_services_vanished)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ with $labels.service }}Service {{ . }}{{ else }}A service{{ end }} has lost its last instance, after a failure or while clients look it up. If that is intended, a traffic rule with weight 0 ends this alert.'

      - alert: MusterServiceFailingOpen
        expr: |
          max by (job, service) (muster_service_failing_open)
          or max by (job) (muster_traffic_failing_open) > 0
            unless count by (job) (max by (job, service) (muster_service_failing_open)) >= max by (job) (muster_traffic_failing_open)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ with $labels.service }}Service {{ . }}{{ else }}A service{{ end }} has too few healthy instances, so its critical instances receive traffic.'

      # Instances that are drained or in maintenance never have the status "critical".
      - alert: MusterServiceDegraded
        expr: |
          max by (job, service) (
            muster_service_instances{status="critical"} / ignoring (status) sum without (status) (muster_service_instances)
          ) >= 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the instances of service {{ $labels.service }} have failed. "muster why {{ $labels.service }}" shows the causes.'

      - alert: MusterMemoryNearlyFull
        expr: muster_memory_data_bytes > 0.8 * muster_memory_data_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds more than 80% of the data that its memory allows."

      - alert: MusterEtcdQuotaNearlyFull
        expr: muster_etcd_store_bytes > 0.9 * muster_etcd_quota_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of etcd.quota_bytes."

      - alert: MusterZooKeeperQuotaNearlyFull
        expr: muster_zookeeper_store_bytes > 0.9 * muster_zookeeper_quota_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of zookeeper.quota_bytes."

      - alert: MusterBridgeFrozen
        expr: max by (job) (muster_bridge_frozen) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A bridge no longer updates its instances."

      - alert: MusterSharedNodeUnchecked
        expr: max by (job, node) (muster_shared_members) == 0 and max by (job, node) (muster_shared_instances) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No server runs the checks of the shared node {{ $labels.node }}.

      - alert: MusterAuditRecordsLost
        expr: increase(muster_audit_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is losing audit records."

      - alert: MusterDiscoveryHeld
        expr: count by (job) (muster_discovery_held > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The servers have lost instances that {{ $value }} agents hold for at most an hour."

      - alert: MusterDiscoveryStale
        expr: count by (job) (muster_discovery_cache_age_seconds > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} agents serve discovery results that they cannot refresh."
