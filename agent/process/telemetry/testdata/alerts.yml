# What the alert rules say of clusters in trouble; the first one has none.
rule_files: [../../../../configs/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: three servers that are well
    interval: 1m
    input_series:
      - {series: 'up{job="muster", instance="a"}', values: '1x30'}
      - {series: 'consul_server_isLeader{job="muster", instance="a"}', values: '1x30'}
      - {series: 'consul_server_isLeader{job="muster", instance="b"}', values: '0x30'}
      - {series: 'consul_autopilot_healthy{job="muster", instance="a"}', values: '1x30'}
      - {series: 'consul_autopilot_healthy{job="muster", instance="b"}', values: 'NaN+0x30'}
      - {series: 'consul_autopilot_failure_tolerance{job="muster", instance="a"}', values: '1x30'}
      - {series: 'consul_autopilot_failure_tolerance{job="muster", instance="b"}', values: 'NaN+0x30'}
      - {series: 'consul_raft_peers{job="muster", instance="a"}', values: '3x30'}
      - {series: 'consul_raft_commitTime{job="muster", instance="a", quantile="0.99"}', values: '4x30'}
      - {series: 'consul_raft_commitTime{job="muster", instance="b", quantile="0.99"}', values: 'NaN+0x30'}
      - {series: 'muster_disk_free_bytes{job="muster", instance="a"}', values: '50x30'}
      - {series: 'muster_disk_size_bytes{job="muster", instance="a"}', values: '100x30'}
      - {series: 'muster_disk_free_bytes{job="muster", instance="b"}', values: 'NaN+0x30'}
      - {series: 'muster_disk_size_bytes{job="muster", instance="b"}', values: 'NaN+0x30'}
      - {series: 'consul_client_rpc{job="muster", instance="a"}', values: '0+10x30'}
      - {series: 'consul_client_rpc_failed{job="muster", instance="a"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 25m, exp_samples: [{labels: '{}', value: 0}]}

  - name: no server leads, and none may fail
    interval: 1m
    input_series:
      - {series: 'consul_server_isLeader{job="muster", instance="a"}', values: '1x5 0x25'}
      - {series: 'consul_autopilot_healthy{job="muster", instance="a"}', values: '0x30'}
      - {series: 'consul_autopilot_failure_tolerance{job="muster", instance="a"}', values: '0x30'}
      - {series: 'consul_raft_peers{job="muster", instance="a"}', values: '3x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: MusterNoLeader}
      - eval_time: 10m
        alertname: MusterNoLeader
        exp_alerts:
          - exp_labels: {job: muster, severity: critical}
            exp_annotations: {summary: "The cluster has no leader and cannot accept writes."}
      - eval_time: 15m
        alertname: MusterNoServerMayFail
        exp_alerts:
          - exp_labels: {job: muster, severity: critical}
            exp_annotations: {summary: "The cluster will lose quorum if one more server fails."}

  - name: ACL replication fails
    interval: 1m
    input_series:
      - {series: 'muster_acl_replication_healthy{instance="a"}', values: '0x30'}
      - {series: 'muster_acl_replication_healthy{instance="b"}', values: 'NaN+0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: MusterACLReplicationFails
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: "a cannot replicate ACLs from the primary datacenter."}

  - name: one agent in trouble
    interval: 1m
    input_series:
      - {series: 'muster_disk_free_bytes{job="muster", instance="a"}', values: '5x30'}
      - {series: 'muster_disk_size_bytes{job="muster", instance="a"}', values: '100x30'}
      - {series: 'consul_acl_blocked_service_registration{job="muster", instance="a"}', values: '0+1x30'}
      - {series: 'consul_acl_blocked_check_registration{job="muster", instance="a"}', values: '0x30'}
      - {series: 'consul_acl_blocked_node_registration{job="muster", instance="a"}', values: '0x30'}
      - {series: 'muster_http_errors_total{job="muster", instance="a", status="500"}', values: '0+10x30'}
      - {series: 'muster_http_errors_total{job="muster", instance="a", status="404"}', values: '0+90x30'}
      - {series: 'consul_api_http_count{job="muster", instance="a", method="GET", path="v1_kv_"}', values: '0+100x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: MusterDiskFull
        exp_alerts:
          - exp_labels: {job: muster, instance: a, severity: critical}
            exp_annotations: {summary: "The disk of the server a has 5% free."}
      - eval_time: 25m
        alertname: MusterRegistrationDenied
        exp_alerts:
          - exp_labels: {job: muster, instance: a, severity: warning}
            exp_annotations: {summary: "ACLs prevent a from syncing its registrations to the catalog."}
      - eval_time: 15m
        alertname: MusterRequestsFail
        exp_alerts:
          - exp_labels: {job: muster, instance: a, severity: warning}
            exp_annotations: {summary: "More than 5% of HTTP requests to a fail."}

  - interval: 1m
    input_series:
      - {series: 'muster_memory_data_bytes{instance="a"}', values: '85x30'}
      - {series: 'muster_memory_data_limit_bytes{instance="a"}', values: '100x30'}
      - {series: 'muster_etcd_store_bytes{instance="a"}', values: '95x30'}
      - {series: 'muster_etcd_quota_bytes{instance="a"}', values: '100x30'}
      - {series: 'muster_zookeeper_store_bytes{instance="a"}', values: '85x30'}
      - {series: 'muster_zookeeper_quota_bytes{instance="a"}', values: '100x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: MusterMemoryNearlyFull
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: "a holds more than 80% of the data that its memory allows."}
      - eval_time: 15m
        alertname: MusterEtcdQuotaNearlyFull
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: "a uses more than 90% of etcd.quota_bytes."}
      - eval_time: 15m
        alertname: MusterZooKeeperQuotaNearlyFull

  - interval: 1m
    input_series:
      - {series: 'muster_traffic_failing_open{job="muster",instance="a"}', values: '0x5 1x10'}
      - {series: 'muster_traffic_failing_open{job="muster",instance="b"}', values: '0x5 1x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: MusterServiceFailingOpen
      - eval_time: 10m
        alertname: MusterServiceFailingOpen
        exp_alerts:
          - exp_labels: {job: muster, severity: critical}
            exp_annotations: {summary: "A service has too few healthy instances, so its critical instances receive traffic."}

  - interval: 1m
    input_series:
      - {series: 'muster_bridge_frozen{job="muster",instance="a"}', values: '0x5 1x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: MusterBridgeFrozen
      - eval_time: 10m
        alertname: MusterBridgeFrozen
        exp_alerts:
          - exp_labels: {job: muster, severity: warning}
            exp_annotations: {summary: "A bridge no longer updates its instances."}

  - name: all servers are down
    interval: 1m
    input_series:
      - {series: 'up{job="muster", instance="never-seen"}', values: '0x15'}
      - {series: 'up{job="muster", instance="client"}', values: '1x15'}
      - {series: 'consul_server_isLeader{job="vanished", instance="a"}', values: '1x5 stale'}
      - {series: 'consul_server_isLeader{job="one-left", instance="a"}', values: '1x5 stale'}
      - {series: 'consul_server_isLeader{job="one-left", instance="b"}', values: '0x15'}
    alert_rule_test:
      - eval_time: 7m
        alertname: MusterAllServersDown
        exp_alerts:
          - exp_labels: {job: muster, severity: critical}
            exp_annotations: {summary: "No server can be reached."}
          - exp_labels: {job: vanished, severity: critical}
            exp_annotations: {summary: "No server can be reached."}

  - name: shared nodes without members, and lost audit records
    interval: 1m
    input_series:
      - {series: 'muster_shared_members{node="apps"}', values: '2x5 0x10'}
      - {series: 'muster_shared_instances{node="apps"}', values: '9x15'}
      - {series: 'muster_shared_members{node="unused"}', values: '0x15'}
      - {series: 'muster_shared_instances{node="unused"}', values: '0x15'}
      - {series: 'muster_audit_lost_total{instance="a"}', values: '0x5 3x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: MusterSharedNodeUnchecked}
      - {eval_time: 5m, alertname: MusterAuditRecordsLost}
      - eval_time: 10m
        alertname: MusterSharedNodeUnchecked
        exp_alerts:
          - exp_labels: {node: apps, severity: critical}
            exp_annotations: {summary: "No server runs the checks of the shared node apps."}
      - eval_time: 10m
        alertname: MusterAuditRecordsLost
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: "a is losing audit records."}

  - name: stale and held answers, after a short interruption
    interval: 1m
    input_series:
      - {series: 'muster_discovery_cache_age_seconds{instance="a"}', values: '0 200 260 0 60+60x7 0x9'}
      - {series: 'muster_discovery_cache_age_seconds{instance="b"}', values: '0x3 60+60x7 0x9'}
      - {series: 'muster_discovery_held{instance="a"}', values: '0x11 3x4 0x4'}
      - {series: 'muster_discovery_held{instance="b"}', values: '0x11 1x4 0x4'}
      - {series: 'muster_discovery_held{instance="c"}', values: '0x21'}
    alert_rule_test:
      - {eval_time: 2m, alertname: MusterDiscoveryStale}
      - eval_time: 10m
        alertname: MusterDiscoveryStale
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "2 agents serve discovery results that they cannot refresh."}
      - {eval_time: 12m, alertname: MusterDiscoveryHeld}
      - eval_time: 14m
        alertname: MusterDiscoveryHeld
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The servers have lost instances that 2 agents hold for at most an hour."}
      - {eval_time: 18m, alertname: MusterDiscoveryStale}
      - {eval_time: 18m, alertname: MusterDiscoveryHeld}

  - name: faults that are repaired within a minute, and a rolling restart
    interval: 1m
    input_series:
      - {series: 'consul_acl_blocked_service_registration{instance="a"}', values: '0x5 2 4 5x30'}
      - {series: 'consul_acl_blocked_check_registration{instance="a"}', values: '0x40'}
      - {series: 'consul_acl_blocked_node_registration{instance="a"}', values: '0x40'}
      - {series: 'muster_http_errors_total{instance="a", status="500"}', values: '0x5 90 180 270x30'}
      - {series: 'consul_api_http_count{instance="a"}', values: '0+100x40'}
      - {series: 'muster_dns_errors_total{instance="a", code="SERVFAIL"}', values: '0x5 90 180 270x30'}
      - {series: 'consul_client_rpc_failed{instance="a"}', values: '0x5 90 180 270x30'}
      - {series: 'consul_client_rpc{instance="a"}', values: '0+100x40'}
      - {series: 'muster_services_unavailable{instance="a"}', values: '0x5 1 1 0x30'}
      - {series: 'muster_services_vanished{instance="a"}', values: '0x5 1 1 0x30'}
      - {series: 'muster_auto_encrypt_cert_expiry{instance="a"}', values: '116000x40'}
      - {series: 'consul_server_isLeader{instance="a"}', values: '1x40'}
      - {series: 'consul_raft_state_leader{instance="a"}', values: '0+1x5 5x30'}
      - {series: 'process_start_time_seconds{instance="a"}', values: '0+1x5 5x30'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: []}

  - name: services without instances, expiring automatic certificates, and elections while only clients restart
    interval: 1m
    input_series:
      - {series: 'muster_services_unavailable{instance="a"}', values: '1x30'}
      - {series: 'muster_services_unavailable{instance="b"}', values: '0x30'}
      - {series: 'muster_services_vanished{instance="a"}', values: '1x30'}
      - {series: 'muster_auto_encrypt_ca_expiry{instance="a"}', values: '7000000x30'}
      - {series: 'muster_auto_encrypt_cert_expiry{instance="c"}', values: '80000x30'}
      - {series: 'consul_server_isLeader{instance="a"}', values: '1x30'}
      - {series: 'consul_raft_state_leader{instance="a"}', values: '0+1x4 4x30'}
      - {series: 'process_start_time_seconds{instance="a"}', values: '1x30'}
      - {series: 'process_start_time_seconds{instance="c"}', values: '0+1x30'}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MusterServiceDown"}', value: 1}
          - {labels: '{alertname="MusterServiceVanished"}', value: 1}
          - {labels: '{alertname="MusterAutoEncryptExpires"}', value: 2}
          - {labels: '{alertname="MusterManyElections"}', value: 1}

  - name: services that the metrics name, and one that they only count
    interval: 1m
    input_series:
      - {series: 'muster_services_unavailable{job="muster", instance="a"}', values: '2x30'}
      - {series: 'muster_services_unavailable{job="muster", instance="b"}', values: '2x30'}
      - {series: 'muster_service_down{job="muster", instance="a", service="web"}', values: '1x30'}
      - {series: 'muster_service_down{job="muster", instance="b", service="web"}', values: '1x30'}
      - {series: 'muster_services_vanished{job="muster", instance="a"}', values: '2x30'}
      - {series: 'muster_service_vanished{job="muster", instance="a", service="db"}', values: '1x30'}
      - {series: 'muster_service_vanished{job="muster", instance="a", service="mail"}', values: '1x30'}
      - {series: 'muster_traffic_failing_open{job="muster", instance="a"}', values: '1x30'}
      - {series: 'muster_service_failing_open{job="muster", instance="a", service="api"}', values: '1x30'}
    alert_rule_test:
      - alertname: MusterServiceDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: muster, severity: critical, service: web}
            exp_annotations: {summary: Service web has no available instance. "muster status" shows the cause.}
          - exp_labels: {job: muster, severity: critical}
            exp_annotations: {summary: A service has no available instance. "muster status" shows the cause.}
    promql_expr_test:
      - expr: 'count by (alertname, severity, service) (ALERTS{alertstate="firing", alertname=~"MusterService(Vanished|FailingOpen)"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MusterServiceVanished", severity="warning", service="db"}', value: 1}
          - {labels: '{alertname="MusterServiceVanished", severity="warning", service="mail"}', value: 1}
          - {labels: '{alertname="MusterServiceFailingOpen", severity="critical", service="api"}', value: 1}

  - name: services of which half of the instances have failed
    interval: 1m
    input_series:
      - {series: 'muster_service_instances{job="muster", instance="a", service="web", status="passing"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="web", status="critical"}', values: '2x30'}
      - {series: 'muster_service_instances{job="muster", instance="b", service="web", status="passing"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="b", service="web", status="critical"}', values: '2x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="half", status="warning"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="half", status="critical"}', values: '1x30'}
    alert_rule_test:
      - {alertname: MusterServiceDegraded, eval_time: 4m, exp_alerts: []}
      - alertname: MusterServiceDegraded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: muster, severity: warning, service: web}
            exp_annotations: {summary: 66.67% of the instances of service web have failed. "muster why web" shows the causes.}
          - exp_labels: {job: muster, severity: warning, service: half}
            exp_annotations: {summary: 50% of the instances of service half have failed. "muster why half" shows the causes.}

  - name: few failures, drains, maintenance and rolling deployments
    interval: 1m
    input_series:
      - {series: 'muster_service_instances{job="muster", instance="a", service="few", status="passing"}', values: '2x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="few", status="critical"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="planned", status="passing"}', values: '0x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="planned", status="critical"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="planned", status="maintenance"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="planned", status="drained"}', values: '1x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="rolling", status="passing"}', values: '2 1x3 2 1x3 2x20'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="rolling", status="critical"}', values: '0 1x3 0 1x3 0x20'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="surge", status="passing"}', values: '2x30'}
      - {series: 'muster_service_instances{job="muster", instance="a", service="surge", status="critical"}', values: '0 1x20 0x8'}
    promql_expr_test:
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[30m])) or vector(0)', eval_time: 30m, exp_samples: [{labels: '{}', value: 0}]}

  - name: failed instances that are removed
    interval: 1m
    input_series:
      # Clients keep looking up "wanted" and "early". The latter, like "brief", is removed before its alert fires.
      - {series: 'muster_service_down{job="muster", service="wanted"}', values: '1x4 stale _ 1x10'}
      - {series: 'muster_service_vanished{job="muster", service="wanted"}', values: '_x5 1x12'}
      - {series: 'muster_service_down{job="muster", service="unused"}', values: '1x4 stale'}
      - {series: 'muster_service_vanished{job="muster", service="unused"}', values: '_x5 1x12'}
      - {series: 'muster_service_down{job="muster", service="repaired"}', values: '1x4 stale'}
      - {series: 'muster_service_down{job="muster", service="early"}', values: '1 stale 1x15'}
      - {series: 'muster_service_vanished{job="muster", service="early"}', values: '_ 1x16'}
      - {series: 'muster_service_down{job="muster", service="brief"}', values: '1 1 stale'}
      - {series: 'muster_service_vanished{job="muster", service="brief"}', values: '_ _ 1x15'}
    promql_expr_test:
      - expr: 'count by (service) (ALERTS{alertstate="firing", alertname="MusterServiceDown"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{service="wanted"}', value: 1}
          - {labels: '{service="unused"}', value: 1}
          - {labels: '{service="early"}', value: 1}
      - expr: 'count by (service) (ALERTS{alertstate="firing", alertname="MusterServiceDown"})'
        eval_time: 8m
        exp_samples:
          - {labels: '{service="wanted"}', value: 1}
          - {labels: '{service="early"}', value: 1}
      - {expr: 'count_over_time(ALERTS{alertstate="firing", alertname="MusterServiceDown", service="brief"}[1h])', eval_time: 15m, exp_samples: []}

  - name: a leader that crashes every five minutes, and a failing backup job
    interval: 1m
    input_series:
      - {series: 'consul_server_isLeader{instance="a"}', values: '1x4 0x4 1x20'}
      - {series: 'consul_server_isLeader{instance="b"}', values: '0x4 1x4 0x20'}
      - {series: 'muster_agent_crashes{instance="a"}', values: '0x4 1x9 2x15'}
      - {series: 'muster_agent_crashes{instance="b"}', values: '0x9 1x20'}
      - {series: 'muster_agent_crashes{instance="client"}', values: '5x30'}
      - {series: 'muster_backup_failing{instance="a"}', values: '0x4 1x25'}
      - {series: 'muster_backup_failing{instance="b"}', values: '1x5 0x25'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 14m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="MusterServersCrash"}', value: 1}
          - {labels: '{alertname="MusterBackupFails"}', value: 1}

  - name: Docker restarts on two hosts, and one agent keeps the old socket
    interval: 1m
    input_series:
      - {series: 'muster_docker_unreachable{instance="a"}', values: '0x4 1x25'}
      - {series: 'muster_docker_unreachable{instance="b"}', values: '0x4 1x3 0x21'}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 11m
        exp_samples: [{labels: '{alertname="MusterDockerUnreachable", instance="a"}', value: 1}]
