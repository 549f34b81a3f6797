# promtool test rules: each alert fires when it should. TestAlerts reads what this file names.
rule_files: [../../packaging/monitoring/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a server that has ended, and its database that does not answer another one
    interval: 1m
    input_series:
      - {series: 'keelson_build_info{job="kube-etcd", instance="a"}', values: '1 stale'}
      - {series: 'keelson_build_info{job="kube-etcd", instance="b"}', values: '1x30'}
      - {series: 'etcd_server_has_leader{job="kube-etcd", instance="etcd"}', values: '0x11'}
      - {series: 'up{job="kube-etcd", instance="a"}', values: '1 0x10'}
      - {series: 'up{job="kube-etcd", instance="b"}', values: '1x11'}
      - {series: 'up{job="other", instance="c"}', values: '0x11'}
      - {series: 'etcd_server_has_leader{job="kube-etcd", instance="a"}', values: '1x11'}
      - {series: 'etcd_server_has_leader{job="kube-etcd", instance="b"}', values: '1x3 0x7'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonDown", alertstate="firing", severity="critical", job="kube-etcd", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonNoLeader", alertstate="firing", severity="critical", job="kube-etcd", instance="b"}', value: 1}

  - name: a crash loop that misses most scrapes and then ends, and a single power cut
    interval: 1m
    input_series:
      - {series: 'up{job="keelson", instance="a"}', values: '1 1 0 0 0 1 0 0 0 1x16'}
      - {series: 'keelson_crash_loop_runs{job="keelson", instance="a"}', values: '0 3 stale _ _ 5 stale _ _ 7 7 0x14'}
      - {series: 'up{job="keelson", instance="b"}', values: '1 1 0 0 1x21'}
      - {series: 'keelson_crash_loop_runs{job="keelson", instance="b"}', values: '0 0 stale _ 0x21'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonCrashLoop", alertstate="firing", severity="critical", job="keelson", instance="a"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 21m}

  - name: a node that runs alone, one that did so during a restart, and one without its witness
    interval: 1m
    input_series:
      - {series: 'keelson_witness_running_alone{job="kube-etcd", instance="a"}', values: '0 1x10'}
      - {series: 'keelson_witness_running_alone{job="kube-etcd", instance="b"}', values: '0x6 1 1 0 0'}
      - {series: 'keelson_witness_usable{job="kube-etcd", instance="a"}', values: '1x11'}
      - {series: 'keelson_witness_usable{job="kube-etcd", instance="c"}', values: '1 0x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonRunningAlone", alertstate="firing", severity="critical", job="kube-etcd", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonWitnessUnusable", alertstate="firing", severity="warning", job="kube-etcd", instance="c"}', value: 1}

  - name: elections again and again, and a single one
    interval: 1m
    input_series:
      - {series: 'keelson_build_info{job="kube-etcd", instance="a"}', values: '1x30'}
      - {series: 'keelson_build_info{job="kube-etcd", instance="b"}', values: '1x30'}
      - {series: 'etcd_server_leader_changes_seen_total{job="kube-etcd", instance="a"}', values: '1+1x30'}
      - {series: 'etcd_server_leader_changes_seen_total{job="kube-etcd", instance="b"}', values: '1x9 2x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonLeaderChanges", alertstate="firing", severity="warning", job="kube-etcd", instance="a"}', value: 1}

  - name: one in ten puts fails, and one in a hundred ranges; what a client got wrong does not count
    interval: 1m
    input_series:
      - {series: 'keelson_build_info{job="kube-etcd", instance="a"}', values: '1x30'}
      - {series: 'keelson_build_info{job="kube-etcd", instance="b"}', values: '1x30'}
      - {series: 'grpc_server_handled_total{job="kube-etcd", instance="a", grpc_type="unary", grpc_method="Put", grpc_code="OK"}', values: '0+90x30'}
      - {series: 'grpc_server_handled_total{job="kube-etcd", instance="a", grpc_type="unary", grpc_method="Put", grpc_code="Unavailable"}', values: '0+10x30'}
      - {series: 'grpc_server_handled_total{job="kube-etcd", instance="a", grpc_type="unary", grpc_method="Range", grpc_code="OK"}', values: '0+99x30'}
      - {series: 'grpc_server_handled_total{job="kube-etcd", instance="a", grpc_type="unary", grpc_method="Range", grpc_code="Unavailable"}', values: '0+1x30'}
      - {series: 'grpc_server_handled_total{job="kube-etcd", instance="a", grpc_type="unary", grpc_method="Txn", grpc_code="InvalidArgument"}', values: '0+10x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonRequestsFail", alertstate="firing", severity="warning", instance="a", grpc_method="Put"}', value: 1}

  - name: a slow disk, and a fast one
    interval: 1m
    input_series:
      - {series: 'keelson_commit_duration_seconds_bucket{instance="slow", le="0.2048"}', values: '0+50x30'}
      - {series: 'keelson_commit_duration_seconds_bucket{instance="slow", le="0.4096"}', values: '0+100x30'}
      - {series: 'keelson_commit_duration_seconds_bucket{instance="slow", le="+Inf"}', values: '0+100x30'}
      - {series: 'keelson_commit_duration_seconds_bucket{instance="fast", le="0.2048"}', values: '0+100x30'}
      - {series: 'keelson_commit_duration_seconds_bucket{instance="fast", le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonSlowCommits", alertstate="firing", severity="warning", instance="slow"}', value: 1}

  - name: quotas that are nearly used up, and one that is not
    interval: 1m
    input_series:
      - {series: 'keelson_findings{instance="full", level="problem", code="quota"}', values: '1x20'}
      - {series: 'keelson_findings{instance="empty", level="problem", code="quota"}', values: '0x20'}
      - {series: 'keelson_user_used_bytes{instance="full", user="one", key="/one/"}', values: '90x20'}
      - {series: 'keelson_user_quota_bytes{instance="full", user="one", key="/one/"}', values: '100x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonQuota", alertstate="firing", severity="warning", instance="full", level="problem", code="quota"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonUserQuota", alertstate="firing", severity="warning", instance="full", user="one", key="/one/"}', value: 1}

  - name: alarms, of which three nodes tell, and disks
    interval: 1m
    input_series:
      - {series: 'keelson_build_info{job="kube-etcd", instance="a"}', values: '1x30'}
      - {series: 'keelson_build_info{job="kube-etcd", instance="b"}', values: '1x30'}
      - {series: 'etcd_debugging_server_alarms{job="kube-etcd", instance="a", cluster="main", server_id="1", alarm_type="CORRUPT"}', values: '_x5 1x5 _x20'}
      - {series: 'etcd_debugging_server_alarms{job="kube-etcd", instance="b", cluster="main", server_id="1", alarm_type="CORRUPT"}', values: '_x5 1x5 _x20'}
      - {series: 'keelson_findings{job="kube-etcd", instance="a", level="problem", code="corrupt"}', values: '0x5 1x5 0x20'}
      - {series: 'keelson_findings{instance="c", level="problem", code="corrupt"}', values: '1x10 0x20'}
      - {series: 'keelson_damaged_values{instance="a"}', values: '0x30'}
      - {series: 'keelson_damaged_values{instance="b"}', values: '0x5 1x5 0x20'}
      - {series: 'keelson_disk_full{instance="a"}', values: '1x30'}
      - {series: 'keelson_disk_full{instance="b"}', values: '0x30'}
      - {series: 'keelson_findings{instance="a", level="warning", code="disk-low"}', values: '1x30'}
      - {series: 'keelson_findings{instance="b", level="problem", code="disk-low"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonAlarm", alertstate="firing", severity="critical", cluster="main", server_id="1", alarm_type="CORRUPT"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonInstancesDisagree", alertstate="firing", severity="critical", instance="c", level="problem", code="corrupt"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonDamagedValues", alertstate="firing", severity="critical", instance="b"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonDiskFull", alertstate="firing", severity="critical", instance="a"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonDiskFull", alertstate="firing", severity="critical", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonDiskLow", alertstate="firing", severity="warning", instance="a", level="warning", code="disk-low"}', value: 1}

  - name: requests that wait for the database, on PostgreSQL and MariaDB
    interval: 1m
    input_series:
      - {series: 'keelson_postgres_pool_wait_seconds_total{instance="a"}', values: '0+120x30'}
      - {series: 'keelson_mysql_pool_wait_seconds_total{instance="b"}', values: '0+120x30'}
      - {series: 'keelson_mysql_pool_wait_seconds_total{instance="c"}', values: '0+1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonDatabaseConnections", alertstate="firing", severity="warning", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonDatabaseConnections", alertstate="firing", severity="warning", instance="b"}', value: 1}

  - name: data that was opened again, for an hour
    interval: 1m
    input_series:
      - {series: 'keelson_reopens_total{instance="a"}', values: '0x9 1x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonReopened", alertstate="firing", severity="warning", instance="a"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}

  - name: a background job fails briefly, and another until it is fixed
    interval: 1m
    input_series:
      - {series: 'keelson_background_failing{instance="a", task="poll"}', values: '0x3 1 0x30'}
      - {series: 'keelson_background_failing{instance="a", task="lease_claim"}', values: '0x9 1x10 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonBackgroundJobFails", alertstate="firing", severity="critical", instance="a", task="lease_claim"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m}

  - name: backups of two clusters, of which one is overdue
    interval: 1m
    input_series:
      - {series: 'keelson_findings{cluster="good", instance="a", level="problem", code="backup"}', values: '0x90'}
      - {series: 'keelson_findings{cluster="old", instance="b", level="problem", code="backup"}', values: '1x90'}
      - {series: 'keelson_findings{cluster="old", instance="c", level="problem", code="backup"}', values: '1x90'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonBackupOld", alertstate="firing", severity="critical", cluster="old"}', value: 1}

  - name: new data beside backups, until they are restored
    interval: 1m
    input_series:
      - {series: 'keelson_backup_unconfirmed{instance="a"}', values: '1x5 0x5'}
      - {series: 'keelson_backup_unconfirmed{instance="b"}', values: '0x11'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonBackupUnconfirmed", alertstate="firing", severity="critical", instance="a"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}

  - name: a restore at startup, until it is acknowledged
    interval: 1m
    input_series:
      - {series: 'keelson_restore_unacknowledged{instance="a"}', values: '1x5 0x5'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonRestoreUnacknowledged", alertstate="firing", severity="critical", instance="a"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}

  - name: a server that lacks a setting for longer than a rolling restart
    interval: 1m
    input_series:
      - {series: 'keelson_protection_missing{instance="a", setting="continuous-backup"}', values: '1x20'}
      - {series: 'keelson_protection_missing{instance="b", setting="continuous-backup"}', values: '1x5 0x15'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonProtectionMissing", alertstate="firing", severity="warning", instance="a", setting="continuous-backup"}', value: 1}

  - name: a continuous backup that is refused, and a server that does not ship
    interval: 1m
    input_series:
      - {series: 'keelson_continuous_backup_active{instance="a"}', values: '1x130'}
      - {series: 'keelson_continuous_backup_active{instance="b"}', values: '0x130'}
      - {series: 'keelson_continuous_backup_restorable{instance="a"}', values: '0x130'}
      - {series: 'keelson_continuous_backup_restorable{instance="b"}', values: '0x130'}
      - {series: 'keelson_continuous_backup_last_check_timestamp_seconds{instance="a"}', values: '-200000x130'}
      - {series: 'keelson_continuous_backup_last_check_timestamp_seconds{instance="b"}', values: '-200000x130'}
      - {series: 'keelson_continuous_backup_lag_seconds{instance="a"}', values: '0+60x130'}
      - {series: 'keelson_findings{instance="a", level="problem", code="continuous-backup"}', values: '1x130'}
      - {series: 'keelson_continuous_backup_conflict{instance="a"}', values: '0x5 1x125'}
      - {series: 'keelson_continuous_backup_vanished{instance="a"}', values: '0x5 1x125'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 125m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonContinuousBackupLags", alertstate="firing", severity="critical", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonContinuousBackupConflict", alertstate="firing", severity="critical", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonContinuousBackupVanished", alertstate="firing", severity="critical", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonContinuousBackupIncomplete", alertstate="firing", severity="critical", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonContinuousBackupUnverified", alertstate="firing", severity="warning", instance="a"}', value: 1}

  - name: a leader without a continuous backup
    interval: 1m
    input_series:
      - {series: 'keelson_continuous_backup_active{cluster="main", instance="a"}', values: '0x10'}
      - {series: 'keelson_continuous_backup_active{cluster="other", instance="b"}', values: '1x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonContinuousBackupInactive", alertstate="firing", severity="critical", cluster="main"}', value: 1}

  - name: certificates; the test begins at second 0
    interval: 1m
    input_series:
      - {series: 'keelson_certificate_expiration_timestamp_seconds{instance="a", certificate="server"}', values: '1000000x5'}
      - {series: 'keelson_certificate_expiration_timestamp_seconds{instance="a", certificate="peer"}', values: '2000000x5'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonCertificateExpires", alertstate="firing", severity="warning", instance="a", certificate="server"}', value: 1}

  - name: findings without an alert of their own
    interval: 1m
    input_series:
      - {series: 'keelson_findings{instance="a", level="problem", code="memory"}', values: '1x40'}
      - {series: 'keelson_findings{instance="a", level="problem", code="down"}', values: '0x30 1x3 0x6'}
      - {series: 'keelson_findings{instance="a", level="warning", code="history-short"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 33m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeelsonProblem", alertstate="firing", severity="critical", instance="a", level="problem", code="memory"}', value: 1}
          - {labels: 'ALERTS{alertname="KeelsonWarning", alertstate="firing", severity="warning", instance="a", level="warning", code="history-short"}', value: 1}
