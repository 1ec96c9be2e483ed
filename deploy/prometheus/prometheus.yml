# Scrapes a broker with fencepost.metrics.listener=localhost:9404, and `fencepost backup run --metrics localhost:9405`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: fencepost
    static_configs:
      - targets: ["localhost:9404"]
  # Remove this job if you run no backup, or FencepostBackupStale fires.
  - job_name: fencepost-backup
    static_configs:
      - targets: ["localhost:9405"]
