# A Prometheus configuration that scrapes agents with ACLs and mutual TLS.
# docs/operations/monitoring.md shows how to create the credentials and open the port of client agents.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: muster
    metrics_path: /v1/agent/metrics
    params:
      format: [prometheus]
    static_configs:
      - targets: ["10.0.0.11:8501", "10.0.0.12:8501", "10.0.0.13:8501", "10.0.0.21:8501"]
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/muster-metrics/token
    tls_config:
      ca_file: /etc/prometheus/muster-metrics/consul-agent-ca.pem
      cert_file: /etc/prometheus/muster-metrics/dc1-cli-consul-0.pem
      key_file: /etc/prometheus/muster-metrics/dc1-cli-consul-0-key.pem
      server_name: localhost # every agent's certificate has this name
