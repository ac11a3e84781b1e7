# A Prometheus configuration that scrapes the agents. See docs/metrics.md.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: muster
    metrics_path: /v1/agent/metrics
    params:
      format: [prometheus]
    static_configs:
      - targets: ["127.0.0.1:8500"]
    # With ACLs enabled, use a token with agent:read:
    # authorization:
    #   credentials_file: /etc/prometheus/muster.token
    # With TLS, use the HTTPS port in the targets and add:
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/muster-ca.pem
    #   server_name: localhost # a name in the agents' certificates
