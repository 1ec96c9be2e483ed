# deploy/helm/generate.py writes this file from deploy/prometheus/alerts.yml.
groups:
- name: fencepost
  rules:
  - alert: FencepostHangingTransaction
    expr: fencepost_partition_hanging{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: A transaction hangs in {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }}
      description: Its coordinator will never end it, and read_committed consumers stand still. Run `fencepost txn hanging`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#hanging-transaction
  - alert: FencepostOutcomeInDoubt
    expr: fencepost_txn_in_doubt_total{job="RELEASE"} > 0 unless fencepost_txn_in_doubt_total{job="RELEASE"} == fencepost_txn_in_doubt_total{job="RELEASE"} offset 1h
    labels:
      severity: critical
    annotations:
      summary: Records have got the outcome of another transaction, which may be wrong
      description: Their own marker was lost. Run `fencepost doctor` for their offsets.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#outcome-in-doubt
  - alert: FencepostBrokerImpaired
    expr: increase(fencepost_events_total{job="RELEASE",event="broker.impaired"}[3m]) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: A broker with a broken link or a faulty disk keeps its leaderships
      description: Writes to its partitions may be slow or fail. Run `fencepost doctor`, and repair what it names.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#impaired-broker
  - alert: FencepostDiskNearlyFull
    expr: fencepost_disk_available_bytes{job="RELEASE"} < 0.05 * fencepost_disk_size_bytes{job="RELEASE"}
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: A log directory has only {{ $value | humanize1024 }}B left
      description: A full disk refuses writes. Run `fencepost log-dir list`, and make room.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#full-or-failed-disk
  - alert: FencepostLogDirectoryOffline
    expr: kafka_log_logmanager_offlinelogdirectorycount{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} log directories have failed or are absent'
      description: Their replicas are offline. Run `fencepost log-dir list`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#full-or-failed-disk
  - alert: FencepostLateTransactions
    expr: kafka_server_replicamanager_partitionswithlatetransactionscount{job="RELEASE"} > 0
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} partitions have late transactions'
      description: They are older than any timeout allows. Run `fencepost txn hanging`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#hanging-transaction
  - alert: FencepostLsoFrozen
    expr: fencepost_partition_lso_pinned_seconds{job="RELEASE"} > ignoring (topic, partition) group_left fencepost_txn_max_timeout_seconds{job="RELEASE"} and changes(fencepost_partition_high_watermark{job="RELEASE"}[15m]) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: The last stable offset of {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} is frozen
      description: One transaction has held it for longer than transaction.max.timeout.ms while records arrive. Run `fencepost txn who-holds`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stuck-reader
  - alert: FencepostLsoPinnedLong
    expr: fencepost_partition_lso_pinned_seconds{job="RELEASE",topic!="__consumer_offsets"} > 120
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: A transaction has held {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} for {{ $value | humanizeDuration }}
      description: read_committed consumers wait for it. Run `fencepost txn who-holds`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stuck-reader
  - alert: FencepostOffsetsTopicPinned
    expr: fencepost_partition_lso_pinned_seconds{job="RELEASE",topic="__consumer_offsets"} > 120 and kafka_cluster_partition_laststableoffsetlag{job="RELEASE",topic="__consumer_offsets"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: A transaction holds offsets in {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }}
      description: Consumers of the affected groups get UNSTABLE_OFFSET_COMMIT and cannot start.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#group-unstable
  - alert: FencepostTimeoutAborts
    expr: increase(fencepost_txn_ended_total{job="RELEASE",result="abort",cause="timeout"}[15m]) > 3
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Transactions are aborted by their timeouts
      description: The producers' transaction.timeout.ms is too short, or they pause. Run `fencepost txn fencing-log`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#timeouts
  - alert: FencepostFencingBurst
    expr: sum without (request, error) ( increase(kafka_network_requestmetrics_errors_total{job="RELEASE",error=~"PRODUCER_FENCED|INVALID_PRODUCER_EPOCH"}[5m]) ) > 10
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: Producers are being fenced
      description: Two instances may share a transactional id. Run `fencepost txn fencing-log`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#fenced-producer
  - alert: FencepostVerificationFailures
    expr: rate(kafka_server_addpartitionstotxnmanager_verificationfailurerate_count{job="RELEASE"}[5m]) > 0 and time() - process_start_time_seconds{job="RELEASE"} > 300
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: Producers write outside their transactions
      description: The writes are refused. This points to a bug in a client. Run `fencepost txn fencing-log`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#verification-failures
  - alert: FencepostTransactionalIdGrowth
    expr: kafka_server_transaction_coordinator_metrics_transactional_id_count{job="RELEASE"} > kafka_server_transaction_coordinator_metrics_transactional_id_count{job="RELEASE"} offset 12h + 500 and kafka_server_transaction_coordinator_metrics_transactional_id_count{job="RELEASE"} offset 12h > kafka_server_transaction_coordinator_metrics_transactional_id_count{job="RELEASE"} offset 1d + 500
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: Transactional ids have grown for a day, to {{ $value }}
      description: An application may use random ids. Each is kept for transactional.id.expiration.ms.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#id-growth
  - alert: FencepostProducerIdGrowth
    expr: kafka_server_replicamanager_produceridcount{job="RELEASE"} > kafka_server_replicamanager_produceridcount{job="RELEASE"} offset 12h + 500 and kafka_server_replicamanager_produceridcount{job="RELEASE"} offset 12h > kafka_server_replicamanager_produceridcount{job="RELEASE"} offset 1d + 500
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: Producer entries have grown for a day, to {{ $value }}
      description: An application may create a producer for each request.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#id-growth
  - alert: FencepostTransactionLogUnderMinIsr
    expr: kafka_cluster_partition_underminisr{job="RELEASE",topic="__transaction_state"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} has too few in-sync replicas'
      description: Every transactional id of this partition stands still.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync
  - alert: FencepostProducerGone
    expr: fencepost_txn_findings{job="RELEASE",finding="producer-gone",kind="certain"} > 0
    for: 2m
    labels:
      severity: warning
    annotations:
      summary: A producer has gone and left its transaction open
      description: It holds back read_committed consumers until its timeout.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#producer-gone
  - alert: FencepostApplicationMistake
    expr: fencepost_txn_findings{job="RELEASE",finding!="producer-gone",kind="certain"} > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: txn advise reports {{ $labels.finding }}
      description: It can lead to duplicates, losses or frozen consumers.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#application-mistakes
  - alert: FencepostApplicationSuspect
    expr: fencepost_txn_findings{job="RELEASE",kind="guess"} > 0
    for: 30m
    labels:
      severity: info
    annotations:
      summary: txn advise suspects {{ $labels.finding }}
      description: If the application is right, add the finding to fencepost.advice.silence.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#application-mistakes
  - alert: FencepostMarkerBacklog
    expr: (fencepost_txn_markers_pending{job="RELEASE"} > 0 and fencepost_txn_oldest_decided_seconds{job="RELEASE"} > 5) or kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: Decided transactions do not complete
      description: Their markers or their last records cannot be written.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#missing-marker
  - alert: FencepostSlowCoordinatorLoad
    expr: (kafka_server_transaction_coordinator_metrics_partition_load_time_max{job="RELEASE"} > 10000 or kafka_server_group_coordinator_metrics_partition_load_time_max{job="RELEASE"} > 10000) and time() - process_start_time_seconds{job="RELEASE"} < 3600
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: A coordinator partition took {{ $value }} ms to load
      description: Every restart keeps clients waiting for at least this long.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#slow-load
  - alert: FencepostQuorumLost
    expr: kafka_server_raft_metrics_current_leader{job="RELEASE"} == -1 or (kafka_server_broker_metadata_metrics_last_applied_record_lag_ms{job="RELEASE"} > 30000 and fencepost_quorum_lagging_voters{job="RELEASE"} == -1)
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: This broker hears from no active controller
      description: No leader can be elected. Check that a majority of the controllers runs, and stop no broker.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone
  - alert: FencepostQuorumDegraded
    expr: max without (instance, pod, kubernetes_pod_name) (fencepost_quorum_lagging_voters{job="RELEASE"}) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: '{{ $value }} controllers are down or behind'
      description: The next failure may lose the quorum. Run `fencepost cluster quorum`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone
  - alert: FencepostBrokerFenced
    expr: max without (instance, pod, kubernetes_pod_name) (kafka_controller_kafkacontroller_fencedbrokercount{job="RELEASE"}) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: '{{ $value }} brokers have left the cluster'
      description: Run `fencepost doctor`. Remove a retired broker with `fencepost cluster unregister`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone
  - alert: FencepostBrokerDown
    expr: up{job="RELEASE",container="broker"} == 0 or (up{job="RELEASE"} == 0 and on (job, instance) last_over_time(fencepost_ready{job="RELEASE"}[7d])) or on (job) (group by (job) (last_over_time(fencepost_ready{job="RELEASE"}[1d])) unless on (job) fencepost_ready{job="RELEASE"}) or on () (absent(fencepost_ready{job="RELEASE"}) unless on () fencepost_backup_point_age_seconds{job="RELEASE"})
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: A broker does not answer scrapes
      description: Its other alerts cannot fire. Look at its process, its machine and its log.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone
  - alert: FencepostOfflinePartitions
    expr: kafka_controller_kafkacontroller_offlinepartitionscount{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} partitions are offline'
      description: Their replicas are down or damaged, possibly on other brokers. Run `fencepost doctor`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#offline-partition
  - alert: FencepostUnderMinIsr
    expr: kafka_server_replicamanager_underminisrpartitioncount{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} partitions have too few in-sync replicas'
      description: They refuse acks=all, and consumers get no new records.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync
  - alert: FencepostUnderReplicated
    expr: kafka_server_replicamanager_underreplicatedpartitions{job="RELEASE"} > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: '{{ $value }} partitions are under-replicated'
      description: A follower is down or cannot keep up.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync
  - alert: FencepostIsrFlapping
    expr: changes(kafka_server_replicamanager_isrshrinks_total{job="RELEASE"}[15m]) > 3
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: Followers keep falling out of sync
      description: Each time, producers with acks=all wait for replica.lag.time.max.ms.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync
  - alert: FencepostDamagedBatches
    expr: fencepost_scrub_damaged_logs{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} logs have damaged batches that no replica has restored'
      description: Consumers stop there. The broker's log names the files and offsets.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#damaged-batches
  - alert: FencepostFollowerFailed
    expr: kafka_server_replicafetchermanager_failedpartitionscount{job="RELEASE"} > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: '{{ $value }} followers have stopped fetching'
      description: The broker's log gives the reason.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync
  - alert: FencepostCoordinatorRefused
    expr: fencepost_txn_coordinator_partitions{job="RELEASE",state="refused"} > 0 or kafka_server_group_coordinator_metrics_num_partitions{job="RELEASE",state="refused"} > 0 or kafka_server_share_coordinator_metrics_num_partitions{job="RELEASE",state="refused"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: This broker leads partitions of a coordinator's topic, and does not serve them
      description: Their groups and transactional ids get COORDINATOR_NOT_AVAILABLE.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#refused-coordinator
  - alert: FencepostDeadLettersStuck
    expr: fencepost_share_dead_letters_stuck_partitions{job="RELEASE"} > 0
    for: 2m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} share partitions cannot write their dead letters'
      description: Their groups soon get no new records there. Run `fencepost doctor`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stuck-dead-letters
  - alert: FencepostRemoteStoreUnavailable
    expr: fencepost_remote_store_available{job="RELEASE"} == 0
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: The store of the tiered topics cannot be used
      description: Consumers of remote offsets stand still, and the disk fills because no segment is uploaded. Run `fencepost doctor`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store
  - alert: FencepostRemoteUploadsStalled
    expr: fencepost_remote_stalled_partitions{job="RELEASE"} > 0 unless fencepost_remote_store_available{job="RELEASE"} == 0
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} tiered partitions cannot move their segments'
      description: The disk fills until they can. Run `fencepost doctor` for the cause.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store
  - alert: FencepostRemoteSegmentsDamaged
    expr: fencepost_remote_damaged_segments{job="RELEASE"} > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $value }} remote segments have an object that is missing or damaged'
      description: Consumers stop there. Run `fencepost doctor` for the objects and their offsets.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store
  - alert: FencepostRemoteObjectsStay
    expr: fencepost_remote_stray_bytes{job="RELEASE"} > 0 or fencepost_remote_store_claimed{job="RELEASE"} == 0
    for: 1d
    labels:
      severity: warning
    annotations:
      summary: The remote store keeps objects that no broker will delete
      description: They cost only room. Run `fencepost doctor` for the way to remove them.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store
  - alert: FencepostRemoteUploadHeld
    expr: fencepost_remote_held_bytes{job="RELEASE"} > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: A transaction keeps {{ $value | humanize1024 }}B of {{ $labels.topic }}/{{ $labels.partition }} from the remote store
      description: It belongs to {{ with $labels.transactional_id }}{{ . }}, {{ end }}producer {{ $labels.producer_id }}, and the disk fills until it ends. Run `fencepost txn who-holds`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store
  - alert: FencepostBackupStale
    expr: fencepost_backup_point_age_seconds{job="RELEASE"} > 120 or (last_over_time(fencepost_backup_point_age_seconds{job="RELEASE"}[7d]) unless on (job) fencepost_backup_point_age_seconds{job="RELEASE"}) or on (job) (up{job="RELEASE",container="backup"} == 0 unless on (job) fencepost_backup_point_age_seconds{job="RELEASE"})
    for: 2m
    labels:
      severity: critical
    annotations:
      summary: The backup has no recent point that is whole
      description: A disaster would lose all that was written since its last one. Read the log of `fencepost backup run`.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stale-backup
  - alert: FencepostBackupHistoryLost
    expr: max by (job) (fencepost_backup_point_number{job="RELEASE"}) < max by (job) (max_over_time(fencepost_backup_point_number{job="RELEASE"}[1d]))
    for: 2m
    labels:
      severity: critical
    annotations:
      summary: The backup writes to a store that lacks its earlier points
      description: Unless you have given it a new store, the old one was emptied or its disk is not mounted.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stale-backup
  - alert: FencepostBackupNeedsAttention
    expr: fencepost_backup_point_doubtful{job="RELEASE"} > 0 or fencepost_backup_pruning_paused{job="RELEASE"} > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: The backup writes doubtful points, or deletes no old ones
      description: The log of `fencepost backup run` says which right or confirmation it lacks.
      runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stale-backup
