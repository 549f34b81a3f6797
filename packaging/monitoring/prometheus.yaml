# What Prometheus needs to watch keelson. Add it to /etc/prometheus/prometheus.yml.
rule_files:
  - alerts.yaml # beside this file

scrape_configs:
  # etcd's own alerts look for "etcd" in the name. With "keelson" in it, a target that has never answered also counts as down.
  - job_name: keelson-etcd
    static_configs:
      # The listen-metrics-urls of all servers that have the same data. Client URLs leave out
      # the keelson_user_ series, which the alert on user quotas needs.
      - targets: ["127.0.0.1:2381"]
        labels: {cluster: main}
