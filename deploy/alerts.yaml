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
      - alert: StreamkeeperRetentionRuleLost
        # The metric counts lost and hidden rules. The warning also covers rules that the server cannot read.
        expr: streamkeeper_retention_rules_lost > 0 or on (instance) streamkeeper_warnings{code="retention_rule_lost"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: a retention rule is lost, and the data that it kept is deleted within a day"
          description: "streamkeeper doctor names it. Restore the rule, or run streamkeeper retention release."
      - alert: StreamkeeperClockStepped
        # The warning also covers a step while the server was down.
        expr: abs(streamkeeper_clock_lag_seconds) >= 60 or on (instance) streamkeeper_warnings{code="clock_stepped"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the machine's clock has jumped, so data may be deleted early or late"
          description: "streamkeeper doctor says what to do, and by when."
      - alert: StreamkeeperWorkWaiting
        # No `for`: the metric is a duration already. A restart can shorten it, which must not end the alert at once.
        expr: max_over_time(streamkeeper_backlog_oldest_seconds[5m]) > 900
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }}: work of {{ or $labels.subscription "a subscription" }} has waited {{ $value | humanizeDuration }}'
          description: "streamkeeper doctor names the subscription, and streamkeeper sub show its streams and errors."
      - alert: StreamkeeperBacklogUnknown
        # StreamkeeperWorkWaiting cannot see these subscriptions.
        expr: streamkeeper_subscriptions_unmeasured > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} subscriptions do not report their backlog"
          description: "streamkeeper doctor names them, or a problem of the storage."
      - alert: StreamkeeperCertificateOrdersFail
        # The delay between orders grows to a day. One failure is usually followed by a success.
        expr: increase(streamkeeper_acme_failures_total[2d]) > 1.5
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: several ACME orders have failed in the last two days"
          description: "The log has the reason, and says whether a certificate was issued since."
      - alert: StreamkeeperWarning
        # Every warning of /readyz, except those that another rule reports. The delay allows for a change that reaches
        # the nodes of a cluster one by one.
        expr: >-
          streamkeeper_warnings{
            code!~"archive_behind|archive_damaged|archive_stalled|storage_stalled|storage_stopped",
            code!~"clock_stepped|disk_nearly_full|quarantined|retention_rule_lost",
            code!~"shards_without_owner|storage_unsynced"
          } > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: /readyz warns with {{ $labels.code }}"
          description: "streamkeeper doctor explains it."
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
      - alert: StreamkeeperNatsServerAway
        expr: streamkeeper_cluster_shards_degraded > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} shards have a replica that is unreachable or behind"
          description: "streamkeeper cluster doctor names the NATS server. If a second one fails, these shards stop."
      # Needs `prometheus-nats-exporter -varz`. In NATS's Helm chart, its metrics have the prefix nats.
      - alert: StreamkeeperNatsNearlyFull
        expr: >-
          gnatsd_varz_jetstream_stats_storage / gnatsd_varz_jetstream_config_max_storage >= 0.75
          or nats_varz_jetstream_stats_storage / nats_varz_jetstream_config_max_storage >= 0.75
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: JetStream uses {{ $value | humanizePercentage }} of max_file_store"
          description: "Delete streams or raise the limit now. At the limit, even reads and deletions fail."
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
