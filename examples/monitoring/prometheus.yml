# Scrapes weir's agents, which run with --metrics-listen. See docs/reference/metrics.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: weir
    static_configs:
      # one target for each host
      - targets: ['127.0.0.1:9962']
