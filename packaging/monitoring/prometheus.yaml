# What Prometheus needs to watch keelson. Add it to /etc/prometheus/prometheus.yml.
rule_files:
  - alerts.yaml # beside this file

scrape_configs:
  # keelson's alerts look for "keelson" in the name of the job, and etcd's own for "etcd".
  - job_name: keelson-etcd
    static_configs:
      # The listen-metrics-urls of all servers that have the same data. Client URLs leave out
      # the keelson_user_ series, which the alert on user quotas needs.
      - targets: ["127.0.0.1:2381"]
        labels: {cluster: main}
