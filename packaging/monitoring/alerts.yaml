# Alerts for Prometheus. Each has a line "runbook" that says what to do.
# keelson_findings has the problems and warnings of keelson status, so that the two agree.
# keelson_build_info tells keelson's targets from etcd's, whatever their job is named.
groups:
  - name: keelson
    rules:
      - alert: KeelsonDown
        expr: (up{job=~".*keelson.*"} or up and on (job, instance) last_over_time(keelson_build_info[15d])) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} does not answer"
          runbook: "Run `systemctl status keelson` there. `journalctl -u keelson` ends with the reason."

      # A server that keeps crashing misses scrapes, and Kubernetes waits up to 5 minutes before it restarts one.
      - alert: KeelsonCrashLoop
        expr: max_over_time(keelson_crash_loop_runs[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} has crashed {{ $value }} times in a row, each time soon after its start"
          runbook: "Run `keelson status`, and read `journalctl -u keelson`. If neither names a cause, look for a memory limit (`journalctl -k`), a failing liveness probe or power cuts. See docs/monitoring.md."

      - alert: KeelsonNoLeader
        expr: (etcd_server_has_leader and on (job, instance) keelson_build_info) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} has no leader, or no database: it takes no writes"
          runbook: "In a cluster, start nodes with their own data until a majority runs, and check the network between them. Do not use --force-new-cluster unless the majority is permanently lost. On PostgreSQL or MySQL, check that the database answers."

      - alert: KeelsonRunningAlone
        expr: keelson_witness_running_alone > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} runs without the other node: new writes have one copy, and there is no failover"
          runbook: "Bring the other node back, or replace it. `keelson status` shows what is wrong with it. Until then, keep this machine running."

      - alert: KeelsonWitnessUnusable
        expr: keelson_witness_usable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "keelson on {{ $labels.instance }} cannot use the witness: it stops if the other node fails"
          runbook: "Run `keelson status` for the cause. Both nodes need the same --witness, and access to it."

      - alert: KeelsonLeaderChanges
        expr: (increase(etcd_server_leader_changes_seen_total[15m]) and on (job, instance) keelson_build_info) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} changes of the leader in 15 minutes"
          runbook: "Look for a node that restarts, a slow disk or a slow network. For nodes that are far apart, raise --heartbeat-interval and --election-timeout."

      - alert: KeelsonRequestsFail
        expr: |
          sum by (cluster, instance, grpc_method) (rate(grpc_server_handled_total{grpc_type="unary", grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]) and on (job, instance) keelson_build_info)
            / sum by (cluster, instance, grpc_method) (rate(grpc_server_handled_total{grpc_type="unary"}[5m]) and on (job, instance) keelson_build_info)
          > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.grpc_method }} requests to {{ $labels.instance }} fail"
          runbook: "The dashboard shows their codes. ResourceExhausted: a quota or the disk is full, or a request is too large. Unavailable: no leader, or the database does not answer. Others: read the log."

      - alert: KeelsonSlowCommits
        expr: histogram_quantile(0.99, rate(keelson_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} take {{ $value | humanizeDuration }} to become durable"
          runbook: "The disk or the database is slow. Look for other programs that write there, and give keelson a disk of its own."

      - alert: KeelsonQuota
        expr: keelson_findings{code="quota"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The data on {{ $labels.instance }} takes at least 80% of its quota; writes are refused when it is used up"
          runbook: "`keelson status` names what takes the space. Delete what is not needed, set --compact-early, or raise --quota-backend-bytes."

      - alert: KeelsonUserQuota
        expr: keelson_user_used_bytes / keelson_user_quota_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The user {{ $labels.user }} has filled {{ $value | humanizePercentage }} of the quota from key {{ $labels.key }} on"
          runbook: "Delete keys of this user and compact, or raise --quota-user-bytes."

      # Instances of a shared database raise no alarm when they disagree.
      - alert: KeelsonInstancesDisagree
        expr: (keelson_findings{code="corrupt"} unless on (job, instance) etcd_debugging_server_alarms{alarm_type="CORRUPT"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} and another instance disagree about the data"
          runbook: "Do not restart any server: the one that has run longest is right. Follow `keelson status` and docs/returned-keys.md."

      - alert: KeelsonAlarm
        expr: max by (cluster, server_id, alarm_type) (etcd_debugging_server_alarms and on (job, instance) keelson_build_info) > 0
        labels: {severity: critical}
        annotations:
          summary: "The alarm {{ $labels.alarm_type }} is raised for member {{ $labels.server_id }}"
          runbook: "NOSPACE: if the disk is full, make room. Otherwise the quota is used up: follow `keelson status`. CORRUPT: do not disarm it or delete any data yet. Copy the backups elsewhere, then follow docs/damage.md; in a cluster, first compare the nodes as in docs/cluster-recovery.md."

      - alert: KeelsonDamagedValues
        expr: keelson_damaged_values > 0
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} has found damaged values: reading them fails, and so do its backups"
          runbook: "Copy the backups elsewhere before they expire, then follow docs/damage.md. A restart hides the damage without fixing it."

      - alert: KeelsonDiskFull
        expr: keelson_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of keelson's data on {{ $labels.instance }} is full: it takes no writes"
          runbook: "Enlarge the disk, or remove other programs' files. Never delete keelson's database, journal or log files: they hold acknowledged writes. Writes resume automatically."

      - alert: KeelsonDiskLow
        expr: keelson_findings{code="disk-low"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of keelson's data on {{ $labels.instance }} is nearly full"
          runbook: "Enlarge the disk, remove other programs' files, or move backups to another disk. Never delete keelson's database, journal or log files: they hold acknowledged writes."

      - alert: KeelsonDatabaseConnections
        expr: rate({__name__=~"keelson_(postgres|mysql)_pool_wait_seconds_total"}[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to {{ $labels.instance }} wait for a connection to the database"
          runbook: "Check that the database is not slow. Then allow keelson more connections, with pool_max_conns in the URL of --datastore."

      - alert: KeelsonBackgroundJobFails
        expr: keelson_background_failing > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The background job {{ $labels.task }} of keelson on {{ $labels.instance }} keeps failing"
          runbook: "Look for `a background job keeps failing` in the log, and fix the cause that it names, such as a missing database privilege. The job recovers without a restart. See docs/monitoring.md."

      - alert: KeelsonReopened
        expr: increase(keelson_reopens_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "keelson on {{ $labels.instance }} has opened its data again"
          runbook: "The log says why. If the database has lost acknowledged writes in a failover, copy the backups from before it elsewhere, since they may have those writes and will expire, and make replication synchronous. A node that was away for long has received the leader's data: nothing is to be done."

      - alert: KeelsonBackupOld
        expr: max by (cluster) (keelson_findings{code="backup"}) > 0
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "A scheduled backup of {{ $labels.cluster }} is overdue or cannot be made"
          runbook: "Run `keelson status`, and look for `backup failed` in the logs of all servers. Until that is fixed, run `keelson snapshot save`, each time with a new file name."

      - alert: KeelsonProtectionMissing
        expr: keelson_protection_missing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "keelson on {{ $labels.instance }} lacks the setting {{ $labels.setting }}, which has been protecting its data"
          runbook: "Give all servers the same backup and history settings. If the change is intended, `keelson status` says how to confirm it."

      - alert: KeelsonBackupUnconfirmed
        expr: keelson_backup_unconfirmed > 0
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} started with new, empty data, but backups of earlier data exist"
          runbook: "Do not delete any backup. If a volume is not mounted or a setting is wrong, stop keelson, fix that, and start it again. If other nodes still have the data, replace this node. If all data is lost, stop the clients and all servers, and run the restore command from the warning `started with new, empty data`; it discards what was written since. To keep the new data instead, move the earlier backups out of --snapshot-dir. See docs/backup.md."

      - alert: KeelsonRestoreUnacknowledged
        expr: keelson_restore_unacknowledged > 0
        labels: {severity: critical}
        annotations:
          summary: "The data of keelson on {{ $labels.instance }} may lack writes because of an automatic restore or a rollback"
          runbook: "`keelson status` names the backup and its origin. If the original data still exists, stop keelson and put it back. After a rollback, `keelson status` also prints the command that restores the later state. To accept the current data, run `keelson status --acknowledge`. See docs/restore-at-startup.md."

      - alert: KeelsonContinuousBackupLags
        expr: keelson_continuous_backup_lag_seconds * ignoring (level, code) keelson_findings{code="continuous-backup"} > 300
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The continuous backup of {{ $labels.instance }} lacks the changes of the last {{ $value | humanizeDuration }}"
          runbook: "Fix the cause that `the continuous backup fails` names in the log. Shipping then catches up without a restart."

      - alert: KeelsonContinuousBackupInactive
        expr: max by (cluster) (keelson_continuous_backup_active) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No server of {{ $labels.cluster }} ships the continuous backup"
          runbook: "Set --continuous-backup on every server, since only the leader ships. If all have it, check that there is a leader and that Prometheus scrapes it."

      - alert: KeelsonContinuousBackupConflict
        expr: keelson_continuous_backup_conflict > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not backed up: its continuous backup belongs to other data or needs encryption"
          runbook: "Do not delete the backup: this server may have lost its data. Follow the error `NOT backed up` in the log. See docs/continuous-backup.md."

      - alert: KeelsonContinuousBackupVanished
        expr: keelson_continuous_backup_vanished > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The continuous backup of {{ $labels.instance }} has vanished from its location, which now has a new one"
          runbook: "Mount the backup's volume. To accept the loss instead, delete `backup-vanished` in the location. See docs/continuous-backup.md."

      - alert: KeelsonContinuousBackupIncomplete
        expr: keelson_continuous_backup_active - keelson_continuous_backup_restorable > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The continuous backup of {{ $labels.instance }} is unreachable or has no full copy, so its newest changes cannot be restored"
          runbook: "If the log has no error about the continuous backup, the upload is still running. Otherwise fix the cause that it names."

      - alert: KeelsonContinuousBackupUnverified
        expr: (time() - keelson_continuous_backup_last_check_timestamp_seconds) * keelson_continuous_backup_active > 2 * 86400
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "No recent test restore of the continuous backup of {{ $labels.instance }} has passed"
          runbook: "Fix the cause that `maintenance of the continuous backup failed` names in the log. Until then, run `keelson snapshot save`, each time with a new file name."

      - alert: KeelsonCertificateExpires
        expr: keelson_certificate_expiration_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of keelson on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "Renew it as `keelson status` describes. keelson needs no restart."

      # The remaining findings: the excluded codes have their own alerts above.
      - alert: KeelsonProblem
        expr: keelson_findings{level="problem", code!~"crash-loop|no-leader|no-majority|alone|witness|no-witness|quota|user-quota|no-space|corrupt|damage|disk-full|disk-low|job|backup|protection|backup-unconfirmed|restored|restored-foreign|interim-data|continuous-backup|certificate"} > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "keelson on {{ $labels.instance }} reports the problem {{ $labels.code }}"
          runbook: "`keelson status` describes it, and prints the next step."

      - alert: KeelsonWarning
        expr: keelson_findings{level="warning", code!="disk-low"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "keelson on {{ $labels.instance }} has the warning {{ $labels.code }}"
          runbook: "`keelson status` describes it. If the risk is intended, silence this code."
