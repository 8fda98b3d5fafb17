# Scrapes the nodes of `chronik-server dev --nodes 3`. For another cluster, list all of its nodes.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: chronik
    static_configs:
      - targets: ["localhost:9990", "localhost:9991", "localhost:9992"]
