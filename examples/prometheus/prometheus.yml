# Scrapes ood on this server. The token is from "ood token add prometheus --metrics".
scrape_configs:
  - job_name: ood
    authorization: { credentials_file: /etc/prometheus/ood-token }
    static_configs: [{ targets: ["127.0.0.1:2016"] }]

rule_files: [alerts.yml]
