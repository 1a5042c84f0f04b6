# Scrapes a cluster. Paths are relative to this file.
rule_files:
  - alerts.yml

scrape_configs:
  # One job for each cluster. The alerts require job names that begin with sealmq.
  - job_name: sealmq
    scrape_interval: 15s # Grafana's default. If you change it (up to 1m), change the data source too
    scheme: https
    tls_config:
      ca_file: sealmq/operator-ca.crt
      cert_file: sealmq/id/prometheus/client.crt
      key_file: sealmq/id/prometheus/client.key
    file_sd_configs:
      - files: [sealmq/prometheus-targets.json] # written by sealmq init and sealmq node
    # This disables SealMQNoBackups for a cluster that needs no backups:
    # relabel_configs: [{target_label: backups, replacement: none}]
