# Prometheus for one cluster. Import dashboard.json into Grafana.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  # The storage nodes' own addresses, as "aurora storage list" shows them.
  - job_name: aurora-storage
    static_configs:
      - targets: ["127.0.0.1:5431"]
    # A cluster with TLS serves only its members: copy these files from its directory tls/.
    # scheme: https
    # tls_config: { ca_file: ca.crt, cert_file: tool.pem, key_file: tool.pem }

  # A compute serves plain HTTP at a port of its own that it is given at each start; without metricsHost, on loopback:
  #   AURORA_COMPUTE_SETTINGS='{"metricsPort": 9188, "metricsHost": "0.0.0.0"}' aurora compute start compute1
  # List the computes of all hosts: any of them may become the primary.
  - job_name: aurora-compute
    static_configs:
      - targets: ["127.0.0.1:9188"]

  # The --http-port of each gateway; "aurora serve" has it at 6480.
  - job_name: aurora-gateway
    static_configs:
      - targets: ["127.0.0.1:6480"]
