# Scrapes ood on this server. After "ood config --set metricsAccess loopback" it needs no
# authorization.
scrape_configs:
  - job_name: ood
    authorization: { credentials_file: /var/lib/ood/api-token }
    static_configs: [{ targets: ["127.0.0.1:2016"] }]

rule_files: [alerts.yml]
