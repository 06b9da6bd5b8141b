# Alerts for Prometheus: add this file to `rule_files`. docs/operations.md describes the metrics.
groups:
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
