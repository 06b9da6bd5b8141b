# For `promtool test rules`: each case has a value for each minute, and lists all alerts that fire after 40 minutes.
rule_files: [../../../deploy/alerts.yaml]
tests:
  # A healthy server, with a restart, a burst and a handover of shards.
  - interval: 1m
    input_series:
      - { series: 'up{job="streamkeeper"}', values: 1x38 0 1 }
      - { series: 'streamkeeper_storage_writable', values: 1x60 }
      - { series: 'streamkeeper_storage_problems', values: 0x60 }
      - { series: 'streamkeeper_log_damage_total', values: 0x60 }
      - { series: 'streamkeeper_streams_quarantined', values: 0x60 }
      - { series: 'streamkeeper_disk_free_bytes', values: 50x60 }
      - { series: 'streamkeeper_disk_size_bytes', values: 100x60 }
      - { series: 'streamkeeper_journal_segments_waiting', values: 1x36 20 20 20 20 }
      - { series: 'streamkeeper_cluster_shards_without_owner', values: 0x39 4 }
      - { series: 'streamkeeper_cluster_shards_degraded', values: 0x37 12 12 12 }
      - { series: 'gnatsd_varz_jetstream_stats_storage{instance="a"}', values: 74x60 }
      - { series: 'gnatsd_varz_jetstream_config_max_storage{instance="a"}', values: 100x60 }
      - { series: 'streamkeeper_archive_lag_seconds', values: 1x60 }
      - { series: 'streamkeeper_archive_read_failures_total', values: 3x60 }
      - { series: 'streamkeeper_clock_lag_seconds', values: 2x60 }
      - { series: 'streamkeeper_acme_failures_total', values: 0x20 1x40 }
      - { series: 'streamkeeper_backlog_oldest_seconds', values: 0x23 0+60x14 0 0 }
      - { series: 'streamkeeper_backlog_streams', values: 100000x60 }
      - { series: 'streamkeeper_subscriptions_unmeasured', values: 0x37 1 1 1 }
      - { series: 'streamkeeper_warnings{code="quotas_differ"}', values: 0x30 1x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - interval: 1m
    input_series:
      - { series: 'up{job="streamkeeper"}', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperDown"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_storage_writable', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperAppendsFail"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_storage_problems', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperStorageProblem"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_log_damage_total', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperLogDamaged"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_streams_quarantined', values: 0x37 1 0 0 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperStreamsQuarantined"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_disk_free_bytes', values: 9x60 }
      - { series: 'streamkeeper_disk_size_bytes', values: 100x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperDiskNearlyFull"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_journal_segments_waiting', values: 0+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperCompactionBehind"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_retention_failures_total', values: 0+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperRetentionFails"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_cluster_shards_without_owner', values: 2x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperShardsWithoutOwner"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_archive_lag_seconds', values: 61x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperArchiveBehind"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_storage_writable', values: 0x60 }
      - { series: 'streamkeeper_archive_lag_seconds', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperFenced"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_archive_last_cut_timestamp_seconds', values: -90000x60 }
      - { series: 'streamkeeper_archive_replay_bytes', values: 2000000000x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperArchiveWithoutCut"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_archive_stalled_jobs', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperArchiveStalled"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_archive_damaged_objects', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperArchiveDamaged"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_archive_read_failures_total', values: 0+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperArchiveReadsFail"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_cluster_shards_missing', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperShardsMissing"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_retention_rules_lost', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperRetentionRuleLost"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_clock_lag_seconds', values: -61x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperClockStepped"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_acme_failures_total', values: 0 1 2x58 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperCertificateOrdersFail"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_warnings{code="reload_failed"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperWarning"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_cluster_shards_degraded', values: 12x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperNatsServerAway"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'gnatsd_varz_jetstream_stats_storage{instance="a"}', values: 40+1x60 }
      - { series: 'gnatsd_varz_jetstream_config_max_storage{instance="a"}', values: 100x60 }
      - { series: 'nats_varz_jetstream_stats_storage{instance="b"}', values: 75x60 }
      - { series: 'nats_varz_jetstream_config_max_storage{instance="b"}', values: 100x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperNatsNearlyFull"}', value: 2 }]
  # One of the two has restarted a minute ago.
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_backlog_oldest_seconds{instance="a"}', values: 0+60x38 0 60 }
      - { series: 'streamkeeper_backlog_oldest_seconds{instance="a",subscription="mail"}', values: 0x23 0+60x16 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperWorkWaiting"}', value: 2 }]
    alert_rule_test:
      - alertname: StreamkeeperWorkWaiting
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "a: work of a subscription has waited 38m 0s"
              description: &next "streamkeeper doctor names the subscription, and streamkeeper sub show its streams and errors."
          - exp_labels: { severity: warning, instance: a, subscription: mail }
            exp_annotations: { summary: "a: work of mail has waited 16m 0s", description: *next }
  - interval: 1m
    input_series:
      - { series: 'streamkeeper_subscriptions_unmeasured', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StreamkeeperBacklogUnknown"}', value: 1 }]
