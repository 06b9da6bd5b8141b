# Alerts for Prometheus: add this file to `rule_files`. docs/reference/metrics.md describes the metrics.
# StreamkeeperDown needs a scrape job whose name contains `streamkeeper`.
groups:
  - name: streamkeeper
    rules:
      - alert: StreamkeeperDown
        expr: up{job=~".*streamkeeper.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: the server does not answer Prometheus"
      - alert: StreamkeeperAppendsFail
        # StreamkeeperFenced reports a server with an archive.
        expr: streamkeeper_storage_writable == 0 unless on (instance) streamkeeper_archive_lag_seconds
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: appends fail"
          description: "/readyz names the reason."
      - alert: StreamkeeperStorageProblem
        expr: streamkeeper_storage_problems > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the storage reports a problem"
          description: "/readyz names it."
      - alert: StreamkeeperLogDamaged
        # Not increase(): the damage remains, and a start may find it before the first scrape.
        expr: streamkeeper_log_damage_total > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: stored data is damaged"
          description: "Stop the server, and run streamkeeper log check."
      - alert: StreamkeeperStreamsQuarantined
        # A stream that keeps crashing leaves its quarantine for moments.
        expr: max_over_time(streamkeeper_streams_quarantined[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: streams crash repeatedly, and their writes get 503"
          description: "The observer's page Events has their names and the reasons."
      - alert: StreamkeeperDiskNearlyFull
        expr: streamkeeper_disk_free_bytes / streamkeeper_disk_size_bytes < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the disk is free"
          description: "On a full disk, appends get 507."
      - alert: StreamkeeperCompactionBehind
        # With the default sizes, appends slow down at 32 segments.
        expr: streamkeeper_journal_segments_waiting > 16
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} journal segments wait for compaction"
          description: "Appends slow down at half of --max-journal, and get 503 beyond it."
      - alert: StreamkeeperRetentionFails
        expr: rate(streamkeeper_retention_failures_total[10m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: retention fails, so streams keep messages beyond their limits"
          description: "The observer's page Retention has the last failure."
  - name: streamkeeper-cluster
    rules:
      - alert: StreamkeeperShardsWithoutOwner
        expr: streamkeeper_cluster_shards_without_owner > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: no node serves {{ $value }} shards, and their streams get 503"
          description: "streamkeeper cluster doctor names the reason."
      - alert: StreamkeeperShardsMissing
        expr: streamkeeper_cluster_shards_missing > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: JetStream has lost {{ $value }} shards"
          description: "streamkeeper cluster doctor names them. Backups fail, and a stopped node does not start again."
  - name: streamkeeper-archive
    rules:
      - alert: StreamkeeperArchiveBehind
        expr: streamkeeper_archive_lag_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the loss of the disk would cost the data of {{ $value }} s"
          description: "/readyz names the reason in the warning archive_behind."
      - alert: StreamkeeperFenced
        expr: streamkeeper_storage_writable == 0 and on (instance) streamkeeper_archive_lag_seconds
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: appends fail"
          description: "/readyz names the reason. storage_fenced: another server has the archive."
      - alert: StreamkeeperArchiveWithoutCut
        expr: >-
          time() - streamkeeper_archive_last_cut_timestamp_seconds > 86400
          and streamkeeper_archive_replay_bytes > 1073741824
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the archive has no complete list of files since {{ $value }} s"
      - alert: StreamkeeperArchiveStalled
        expr: streamkeeper_archive_stalled_jobs > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the archive or the disk grows, because a job of the archive fails"
          description: "/readyz names the reason in the warning archive_stalled."
      - alert: StreamkeeperArchiveDamaged
        expr: streamkeeper_archive_damaged_objects > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: objects of the archive are missing or damaged"
          description: "/readyz names one in the warning archive_damaged. The server repairs what its disk has."
      - alert: StreamkeeperArchiveReadsFail
        expr: rate(streamkeeper_archive_read_failures_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: reads of older history get 503 ({{ $labels.cause }})"
          description: "busy: raise --archive-reads. Otherwise the log has the error of the store."
