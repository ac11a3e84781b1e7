# A Prometheus configuration that scrapes the servers of a secure cluster.
# docs/operations/monitoring.md shows how to create the credentials.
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
      - targets: ["10.0.0.11:8501", "10.0.0.12:8501", "10.0.0.13:8501"]
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/muster-metrics/token
    tls_config:
      ca_file: /etc/prometheus/muster-metrics/ca.pem
      server_name: localhost # every generated certificate has this name
      # If each host has its own certificate, Prometheus needs one too:
      # cert_file: /etc/prometheus/muster-metrics/dc1-cli-consul-1.pem
      # key_file: /etc/prometheus/muster-metrics/dc1-cli-consul-1-key.pem
