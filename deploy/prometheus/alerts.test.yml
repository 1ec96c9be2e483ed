# Each alert must wait for its time, then fire for the instance "bad" and not for "good". Values are one minute apart.
rule_files: [alerts.yml]
tests:
  - name: FencepostHangingTransaction ignores one that was healed at once
    interval: 1m
    input_series:
      - series: fencepost_partition_hanging{instance="bad",topic="t",partition="0"}
        values: 0 1 1
      - series: fencepost_partition_hanging{instance="good",topic="t",partition="0"}
        values: 0 1 0
    alert_rule_test:
      - {alertname: FencepostHangingTransaction, eval_time: 1m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostHangingTransaction",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostOutcomeInDoubt fires from the first scrape on, for an hour
    interval: 1m
    input_series:
      - series: fencepost_txn_in_doubt_total{instance="bad"}
        values: 1+0x70
      - series: fencepost_txn_in_doubt_total{instance="good"}
        values: 0+0x70
    alert_rule_test:
      - {alertname: FencepostOutcomeInDoubt, eval_time: 65m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostOutcomeInDoubt",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostBrokerImpaired ignores a fault that is over
    interval: 1m
    input_series:
      - series: fencepost_events_total{instance="bad",event="broker.impaired"}
        values: 0+2x3
      - series: fencepost_events_total{instance="good",event="broker.impaired"}
        values: 5+0x3
    alert_rule_test:
      - {alertname: FencepostBrokerImpaired, eval_time: 1m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostBrokerImpaired",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostLateTransactions ignores a short spell
    interval: 1m
    input_series:
      - series: kafka_server_replicamanager_partitionswithlatetransactionscount{instance="bad"}
        values: 1+0x5
      - series: kafka_server_replicamanager_partitionswithlatetransactionscount{instance="good"}
        values: 0 0 0 1 1 1
    alert_rule_test:
      - {alertname: FencepostLateTransactions, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostLateTransactions",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostLsoFrozen ignores a partition that nobody writes to
    interval: 1m
    input_series:
      - series: fencepost_partition_lso_pinned_seconds{instance="bad",topic="t",partition="0"}
        values: 0+60x17
      - series: fencepost_txn_max_timeout_seconds{instance="bad"}
        values: 900+0x17
      - series: fencepost_partition_high_watermark{instance="bad",topic="t",partition="0"}
        values: 0+5x17
      - series: fencepost_partition_lso_pinned_seconds{instance="good",topic="t",partition="0"}
        values: 0+60x17
      - series: fencepost_txn_max_timeout_seconds{instance="good"}
        values: 900+0x17
      - series: fencepost_partition_high_watermark{instance="good",topic="t",partition="0"}
        values: 5+0x17
    alert_rule_test:
      - {alertname: FencepostLsoFrozen, eval_time: 16m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostLsoFrozen",alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostLsoPinnedLong ignores a producer that commits every 90 s
    interval: 1m
    input_series:
      - series: fencepost_partition_lso_pinned_seconds{instance="bad",topic="t",partition="0"}
        values: 0+60x4
      - series: fencepost_partition_lso_pinned_seconds{instance="good",topic="t",partition="0"}
        values: 0 60 30 89 60
    alert_rule_test:
      - {alertname: FencepostLsoPinnedLong, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostLsoPinnedLong",alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostOffsetsTopicPinned ignores a steady lag from short transactions
    interval: 1m
    input_series:
      - series: fencepost_partition_lso_pinned_seconds{instance="bad",topic="__consumer_offsets",partition="0"}
        values: 0+60x4
      - series: kafka_cluster_partition_laststableoffsetlag{instance="bad",topic="__consumer_offsets",partition="0"}
        values: 3+0x4
      - series: fencepost_partition_lso_pinned_seconds{instance="good",topic="__consumer_offsets",partition="0"}
        values: 1+0x4
      - series: kafka_cluster_partition_laststableoffsetlag{instance="good",topic="__consumer_offsets",partition="0"}
        values: 3+0x4
    alert_rule_test:
      - {alertname: FencepostOffsetsTopicPinned, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostOffsetsTopicPinned",alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostTimeoutAborts ignores a single timeout
    interval: 1m
    input_series:
      - series: fencepost_txn_ended_total{instance="bad",result="abort",cause="timeout"}
        values: 0+1x10
      - series: fencepost_txn_ended_total{instance="good",result="abort",cause="timeout"}
        values: 0 1+0x9
    alert_rule_test:
      - {alertname: FencepostTimeoutAborts, eval_time: 7m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostTimeoutAborts",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostFencingBurst ignores one replaced instance among many successes
    interval: 1m
    input_series:
      - series: kafka_network_requestmetrics_errors_total{instance="bad",request="EndTxn",error="PRODUCER_FENCED"}
        values: 0+2x6
      - series: kafka_network_requestmetrics_errors_total{instance="bad",request="Produce",error="INVALID_PRODUCER_EPOCH"}
        values: 0+2x6
      - series: kafka_network_requestmetrics_errors_total{instance="bad",request="Produce",error="NONE"}
        values: 0+900x6
      - series: kafka_network_requestmetrics_errors_total{instance="good",request="EndTxn",error="PRODUCER_FENCED"}
        values: 0 0 1+0x4
      - series: kafka_network_requestmetrics_errors_total{instance="good",request="Produce",error="INVALID_PRODUCER_EPOCH"}
        values: 0 0 5+0x4
      - series: kafka_network_requestmetrics_errors_total{instance="good",request="Produce",error="NONE"}
        values: 0+900x6
    alert_rule_test:
      - {alertname: FencepostFencingBurst, eval_time: 2m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostFencingBurst",alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostVerificationFailures ignores failures just after a restart
    interval: 1m
    input_series:
      - series: kafka_server_addpartitionstotxnmanager_verificationfailurerate_count{instance="bad"}
        values: 0+1x16
      - series: process_start_time_seconds{instance="bad"}
        values: 0+0x16
      - series: kafka_server_addpartitionstotxnmanager_verificationfailurerate_count{instance="good"}
        values: 0+1x8 8+0x8
      - series: process_start_time_seconds{instance="good"}
        values: 0+0x16
    alert_rule_test:
      - {alertname: FencepostVerificationFailures, eval_time: 15m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostVerificationFailures",alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostTransactionLogUnderMinIsr ignores another topic
    interval: 1m
    input_series:
      - series: kafka_cluster_partition_underminisr{instance="bad",topic="__transaction_state",partition="0"}
        values: 1 1
      - series: kafka_cluster_partition_underminisr{instance="bad",topic="t",partition="0"}
        values: 0 0
      - series: kafka_cluster_partition_underminisr{instance="good",topic="__transaction_state",partition="0"}
        values: 0 0
      - series: kafka_cluster_partition_underminisr{instance="good",topic="t",partition="0"}
        values: 1 1
    alert_rule_test:
      - {alertname: FencepostTransactionLogUnderMinIsr, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostTransactionLogUnderMinIsr",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostMarkerBacklog ignores a busy broker
    interval: 1m
    input_series:
      - series: fencepost_txn_markers_pending{instance="bad"}
        values: 2 2 0
      - series: fencepost_txn_oldest_decided_seconds{instance="bad"}
        values: 0 60 120
      - series: kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize{instance="bad"}
        values: 0 0 1
      - series: fencepost_txn_markers_pending{instance="good"}
        values: 9 7 8
      - series: fencepost_txn_oldest_decided_seconds{instance="good"}
        values: 0.002+0x2
      - series: kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize{instance="good"}
        values: 0 0 0
    alert_rule_test:
      - {alertname: FencepostMarkerBacklog, eval_time: 1m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostMarkerBacklog",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostSlowCoordinatorLoad ignores a slow load of long ago
    interval: 1m
    input_series:
      - series: kafka_server_transaction_coordinator_metrics_partition_load_time_max{instance="bad"}
        values: 11000 11000
      - series: process_start_time_seconds{instance="bad"}
        values: 0 0
      - series: kafka_server_transaction_coordinator_metrics_partition_load_time_max{instance="good"}
        values: 11000 11000
      - series: process_start_time_seconds{instance="good"}
        values: -4000 -4000
    alert_rule_test:
      - {alertname: FencepostSlowCoordinatorLoad, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostSlowCoordinatorLoad",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostOfflinePartitions ignores a healthy broker
    interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{instance="bad"}
        values: 1 1
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{instance="good"}
        values: 0 0
    alert_rule_test:
      - {alertname: FencepostOfflinePartitions, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostOfflinePartitions",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostUnderMinIsr ignores a short dip
    interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underminisrpartitioncount{instance="bad"}
        values: 1 1
      - series: kafka_server_replicamanager_underminisrpartitioncount{instance="good"}
        values: 1 0
    alert_rule_test:
      - {alertname: FencepostUnderMinIsr, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostUnderMinIsr",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostUnderReplicated ignores a restart
    interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underreplicatedpartitions{instance="bad"}
        values: 1x10
      - series: kafka_server_replicamanager_underreplicatedpartitions{instance="good"}
        values: 1x3 0x6
    alert_rule_test:
      - {alertname: FencepostUnderReplicated, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostUnderReplicated",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostIsrFlapping ignores one large shrink
    interval: 1m
    input_series:
      - series: kafka_server_replicamanager_isrshrinks_total{instance="bad"}
        values: 0+1x10
      - series: kafka_server_replicamanager_isrshrinks_total{instance="good"}
        values: 0 500x9
    alert_rule_test:
      - {alertname: FencepostIsrFlapping, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostIsrFlapping",alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostDamagedBatches ignores what heals at once
    interval: 1m
    input_series:
      - series: fencepost_scrub_damaged_logs{instance="bad"}
        values: 1x5
      - series: fencepost_scrub_damaged_logs{instance="good"}
        values: 1 0x4
    alert_rule_test:
      - {alertname: FencepostDamagedBatches, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostDamagedBatches",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostFollowerFailed ignores a change of leader
    interval: 1m
    input_series:
      - series: kafka_server_replicafetchermanager_failedpartitionscount{instance="bad"}
        values: 1x5
      - series: kafka_server_replicafetchermanager_failedpartitionscount{instance="good"}
        values: 1 0x4
    alert_rule_test:
      - {alertname: FencepostFollowerFailed, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostFollowerFailed",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostCoordinatorRefused fires for either coordinator
    interval: 1m
    input_series:
      - series: fencepost_txn_coordinator_partitions{instance="bad",state="refused"}
        values: 0 0
      - series: kafka_server_group_coordinator_metrics_num_partitions{instance="bad",state="refused"}
        values: 1 1
      - series: fencepost_txn_coordinator_partitions{instance="good",state="active"}
        values: 1 1
    alert_rule_test:
      - {alertname: FencepostCoordinatorRefused, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostCoordinatorRefused",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  # Short guesses about many live producers overlap, so their count need never reach 0.
  - name: A producer that may only be idle causes a warning only if its transaction grows old
    interval: 1m
    input_series:
      - series: fencepost_txn_findings{instance="good",finding="producer-gone",kind="guess"}
        values: 5x4
      - series: fencepost_partition_lso_pinned_seconds{instance="good",topic="orders"}
        values: 40x4
      - series: fencepost_txn_findings{instance="bad",finding="producer-gone",kind="guess"}
        values: 1x4
      - series: fencepost_partition_lso_pinned_seconds{instance="bad",topic="orders"}
        values: 0+60x4
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="FencepostLsoPinnedLong",instance="bad"}', value: 1}]

  - name: The alerts of txn advise ignore notes, and a crash under the default timeout
    interval: 1m
    input_series:
      - series: fencepost_txn_findings{instance="bad",finding="producer-gone",kind="certain"}
        values: 1x30
      - series: fencepost_txn_findings{instance="bad",finding="shared-id",kind="certain"}
        values: 1x30
      - series: fencepost_txn_findings{instance="bad",finding="unstable-id",kind="guess"}
        values: 1x30
      - series: fencepost_txn_findings{instance="good",finding="old-protocol",kind="note"}
        values: 1x30
      - series: fencepost_txn_findings{instance="good",finding="producer-gone",kind="certain"}
        values: 0x28 1 1
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostProducerGone",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
      - expr: count by (instance) (ALERTS{alertname="FencepostApplicationMistake",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
      - expr: count by (instance) (ALERTS{alertname="FencepostApplicationSuspect",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostDeadLettersStuck ignores a short outage of the dead-letter topic
    interval: 1m
    input_series:
      - series: fencepost_share_dead_letters_stuck_partitions{instance="bad"}
        values: 1 1 1
      - series: fencepost_share_dead_letters_stuck_partitions{instance="good"}
        values: 1 0 1
    alert_rule_test:
      - {alertname: FencepostDeadLettersStuck, eval_time: 1m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostDeadLettersStuck",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostBackupStale finds an old point and a stopped backup, and ignores a restart
    interval: 1m
    input_series:
      - series: fencepost_backup_point_age_seconds{job="old",instance="bad"}
        values: 70 130 190 250
      - series: fencepost_backup_point_age_seconds{job="stopped",instance="bad"}
        values: 3 stale
      - series: fencepost_backup_point_age_seconds{job="restarted",instance="good"}
        values: 3 stale 130 3
    alert_rule_test:
      - {alertname: FencepostBackupStale, eval_time: 2m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostBackupStale",alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="bad"}', value: 2}]

  - name: FencepostBackupHistoryLost finds a store that begins again, and ignores a new pod
    interval: 1m
    input_series:
      - series: fencepost_backup_point_number{job="emptied",instance="old"}
        values: 900 stale
      - series: fencepost_backup_point_number{job="emptied",instance="new"}
        values: _ 1 13 25
      - series: fencepost_backup_point_number{job="moved",instance="old"}
        values: 900 stale
      - series: fencepost_backup_point_number{job="moved",instance="new"}
        values: _ 900 912 924
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FencepostBackupHistoryLost",alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{job="emptied"}', value: 1}]

  - name: FencepostBackupNeedsAttention finds doubtful points and an unconfirmed --keep
    interval: 1m
    input_series:
      - series: fencepost_backup_point_doubtful{job="doubtful",instance="bad"}
        values: 1x15
      - series: fencepost_backup_pruning_paused{job="paused",instance="bad"}
        values: 1x15
      - series: fencepost_backup_point_doubtful{job="brief",instance="good"}
        values: 1x5 0x10
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostBackupNeedsAttention",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{instance="bad"}', value: 2}]

  - name: FencepostQuorumLost ignores an election and a wrong clock
    interval: 1m
    input_series:
      - series: kafka_server_raft_metrics_current_leader{job="lost",instance="a"}
        values: -1 -1
      - series: kafka_server_raft_metrics_current_leader{job="election",instance="a"}
        values: 1 -1
      - series: kafka_server_broker_metadata_metrics_last_applied_record_lag_ms{job="silent",instance="a"}
        values: 40000 100000
      - series: fencepost_quorum_lagging_voters{job="silent",instance="a"}
        values: -1 -1
      - series: kafka_server_broker_metadata_metrics_last_applied_record_lag_ms{job="clock",instance="a"}
        values: 40000 40000
      - series: fencepost_quorum_lagging_voters{job="clock",instance="a"}
        values: 0 0
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FencepostQuorumLost",alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{job="lost"}', value: 1}, {labels: '{job="silent"}', value: 1}]

  - name: FencepostQuorumDegraded fires once for a cluster, and ignores a restart
    interval: 1m
    input_series:
      - series: fencepost_quorum_lagging_voters{job="bad",instance="a"}
        values: 1x5
      - series: fencepost_quorum_lagging_voters{job="bad",instance="b"}
        values: 1x5
      - series: fencepost_quorum_lagging_voters{job="good",instance="a"}
        values: 1 1 0 0 1 1
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FencepostQuorumDegraded",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: FencepostBrokerFenced fires once for a cluster, and ignores a restart
    interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_fencedbrokercount{job="bad",instance="a"}
        values: 1x5
      - series: kafka_controller_kafkacontroller_fencedbrokercount{job="bad",instance="b"}
        values: 1x5
      - series: kafka_controller_kafkacontroller_fencedbrokercount{job="good",instance="a"}
        values: 1 1 0 0 1 1
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FencepostBrokerFenced",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: FencepostBrokerDown ignores a new address and other programs
    interval: 1m
    input_series:
      - series: up{job="down",instance="a"}
        values: 1 0x5
      - series: fencepost_ready{job="down",instance="a"}
        values: 1 stale
      - series: fencepost_ready{job="vanished",instance="a"}
        values: 1 stale
      - series: fencepost_ready{job="moved",instance="a"}
        values: 1 stale
      - series: fencepost_ready{job="moved",instance="b"}
        values: _ _ 1x4
      - series: up{job="other",instance="a"}
        values: 0x6
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FencepostBrokerDown",alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{job="down"}', value: 1}, {labels: '{job="vanished"}', value: 1}]

  - name: The alerts for disks ignore one with room, and a directory that has returned
    interval: 1m
    input_series:
      - {series: 'fencepost_disk_size_bytes{instance="bad"}', values: 1000x2}
      - {series: 'fencepost_disk_available_bytes{instance="bad"}', values: 49x2}
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{instance="bad"}', values: 1x2}
      - {series: 'fencepost_disk_size_bytes{instance="good"}', values: 1000x2}
      - {series: 'fencepost_disk_available_bytes{instance="good"}', values: 50x2}
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{instance="good"}', values: 1 1 0}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostDiskNearlyFull",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
      - expr: count by (instance) (ALERTS{alertname="FencepostLogDirectoryOffline",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostRemoteStoreUnavailable ignores a short outage
    interval: 1m
    input_series:
      - series: fencepost_remote_store_available{instance="bad"}
        values: 0x5
      - series: fencepost_remote_store_available{instance="good"}
        values: 0 0 0 1 0 0
    alert_rule_test:
      - {alertname: FencepostRemoteStoreUnavailable, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostRemoteStoreUnavailable",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostRemoteUploadsStalled leaves an outage to its own alert
    interval: 1m
    input_series:
      - series: fencepost_remote_stalled_partitions{instance="bad"}
        values: 1x5
      - series: fencepost_remote_store_available{instance="bad"}
        values: 1x5
      - series: fencepost_remote_stalled_partitions{instance="good"}
        values: 1x5
      - series: fencepost_remote_store_available{instance="good"}
        values: 0x5
    alert_rule_test:
      - {alertname: FencepostRemoteUploadsStalled, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostRemoteUploadsStalled",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostRemoteObjectsStay gives an operator a day
    interval: 1m
    input_series:
      - series: fencepost_remote_stray_bytes{instance="bad"}
        values: 500x1440
      - series: fencepost_remote_store_claimed{instance="bad"}
        values: 1x1440
      - series: fencepost_remote_stray_bytes{instance="good"}
        values: 0x1440
      - series: fencepost_remote_store_claimed{instance="good"}
        values: 0x60 1x1379
    alert_rule_test:
      - {alertname: FencepostRemoteObjectsStay, eval_time: 23h, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostRemoteObjectsStay",alertstate="firing"})
        eval_time: 1d
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostRemoteSegmentsDamaged ignores a segment that was uploaded again
    interval: 1m
    input_series:
      - series: fencepost_remote_damaged_segments{instance="bad"}
        values: 0 1 1
      - series: fencepost_remote_damaged_segments{instance="good"}
        values: 0 1 0
    alert_rule_test:
      - {alertname: FencepostRemoteSegmentsDamaged, eval_time: 1m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostRemoteSegmentsDamaged",alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostRemoteUploadHeld ignores transactions that end in time
    interval: 1m
    input_series:
      - series: fencepost_remote_held_bytes{instance="bad",topic="t",partition="0",producer_id="7",transactional_id="flink"}
        values: 1000x10
      - series: fencepost_remote_held_bytes{instance="good",topic="t",partition="0",producer_id="7",transactional_id="flink"}
        values: 1000x4 stale 1000x4
    alert_rule_test:
      - {alertname: FencepostRemoteUploadHeld, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostRemoteUploadHeld",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: A broker and a backup that have never run are known by their jobs
    interval: 1m
    input_series:
      - series: up{job="fencepost",instance="never"}
        values: 0x6
      - series: fencepost_ready{job="fencepost",instance="good"}
        values: 1x6
      - series: up{job="fencepost-backup",instance="never"}
        values: 0x6
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="FencepostBrokerDown",instance="never"}', value: 1}
          - {labels: '{alertname="FencepostBackupStale",instance="never"}', value: 1}

  - name: A backup of Apache Kafka needs neither a broker nor its standby
    interval: 1m
    input_series:
      - series: fencepost_backup_point_age_seconds{job="fencepost-backup",instance="good"}
        values: 3x6
      - series: up{job="fencepost-backup",instance="standby"}
        values: 0x6
    promql_expr_test:
      - {expr: ALERTS, eval_time: 6m, exp_samples: []}
