# Alerts for Fencepost. Test changes with `promtool test rules *.test.yml`.
# A process that has never run has no metrics, so two rules know it by the name of its job in prometheus.yml.
groups:
  - name: fencepost
    rules:
      - alert: FencepostHangingTransaction
        expr: fencepost_partition_hanging > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction hangs in {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }}"
          description: Its coordinator will never end it, and read_committed consumers stand still. Run `fencepost txn hanging`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#hanging-transaction

      # The counter can rise before the first scrape of a broker that has just started.
      - alert: FencepostOutcomeInDoubt
        expr: fencepost_txn_in_doubt_total > 0 unless fencepost_txn_in_doubt_total == fencepost_txn_in_doubt_total offset 1h
        labels: {severity: critical}
        annotations:
          summary: Records have got the outcome of another transaction, which may be wrong
          description: Their own marker was lost. Run `fencepost doctor` for their offsets.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#outcome-in-doubt

      - alert: FencepostBrokerImpaired
        expr: increase(fencepost_events_total{event="broker.impaired"}[3m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A broker with a broken link or a faulty disk keeps its leaderships
          description: Writes to its partitions may be slow or fail. Run `fencepost doctor`, and repair what it names.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#impaired-broker

      # Raise the share if your disks fill faster than you can react.
      - alert: FencepostDiskNearlyFull
        expr: fencepost_disk_available_bytes < 0.05 * fencepost_disk_size_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A log directory has only {{ $value | humanize1024 }}B left"
          description: A full disk refuses writes. Run `fencepost log-dir list`, and make room.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#full-or-failed-disk

      - alert: FencepostLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} log directories have failed or are absent"
          description: Their replicas are offline. Run `fencepost log-dir list`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#full-or-failed-disk

      # The signal of KIP-664. It needs 20 minutes by default, but works on Apache Kafka too.
      - alert: FencepostLateTransactions
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have late transactions"
          description: They are older than any timeout allows. Run `fencepost txn hanging`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#hanging-transaction

      - alert: FencepostLsoFrozen
        expr: |
          fencepost_partition_lso_pinned_seconds > ignoring (topic, partition) group_left fencepost_txn_max_timeout_seconds
          and changes(fencepost_partition_high_watermark[15m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The last stable offset of {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} is frozen"
          description: One transaction has held it for longer than transaction.max.timeout.ms while records arrive. Run `fencepost txn who-holds`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stuck-reader

      # Set 120 to twice the longest commit interval of your producers, in seconds.
      - alert: FencepostLsoPinnedLong
        expr: fencepost_partition_lso_pinned_seconds{topic!="__consumer_offsets"} > 120
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction has held {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} for {{ $value | humanizeDuration }}"
          description: read_committed consumers wait for it. Run `fencepost txn who-holds`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stuck-reader

      - alert: FencepostOffsetsTopicPinned
        expr: |
          fencepost_partition_lso_pinned_seconds{topic="__consumer_offsets"} > 120
          and kafka_cluster_partition_laststableoffsetlag{topic="__consumer_offsets"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction holds offsets in {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }}"
          description: Consumers of the affected groups get UNSTABLE_OFFSET_COMMIT and cannot start.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#group-unstable

      - alert: FencepostTimeoutAborts
        expr: increase(fencepost_txn_ended_total{result="abort",cause="timeout"}[15m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Transactions are aborted by their timeouts"
          description: The producers' transaction.timeout.ms is too short, or they pause. Run `fencepost txn fencing-log`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#timeouts

      - alert: FencepostFencingBurst
        expr: |
          sum without (request, error) (
            increase(kafka_network_requestmetrics_errors_total{error=~"PRODUCER_FENCED|INVALID_PRODUCER_EPOCH"}[5m])
          ) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Producers are being fenced"
          description: Two instances may share a transactional id. Run `fencepost txn fencing-log`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#fenced-producer

      - alert: FencepostVerificationFailures
        expr: |
          rate(kafka_server_addpartitionstotxnmanager_verificationfailurerate_count[5m]) > 0
          and time() - process_start_time_seconds > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Producers write outside their transactions"
          description: The writes are refused. This points to a bug in a client. Run `fencepost txn fencing-log`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#verification-failures

      - alert: FencepostTransactionalIdGrowth
        expr: |
          kafka_server_transaction_coordinator_metrics_transactional_id_count
            > kafka_server_transaction_coordinator_metrics_transactional_id_count offset 12h + 500
          and kafka_server_transaction_coordinator_metrics_transactional_id_count offset 12h
            > kafka_server_transaction_coordinator_metrics_transactional_id_count offset 1d + 500
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Transactional ids have grown for a day, to {{ $value }}"
          description: An application may use random ids. Each is kept for transactional.id.expiration.ms.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#id-growth

      - alert: FencepostProducerIdGrowth
        expr: |
          kafka_server_replicamanager_produceridcount
            > kafka_server_replicamanager_produceridcount offset 12h + 500
          and kafka_server_replicamanager_produceridcount offset 12h
            > kafka_server_replicamanager_produceridcount offset 1d + 500
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Producer entries have grown for a day, to {{ $value }}"
          description: An application may create a producer for each request.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#id-growth

      - alert: FencepostTransactionLogUnderMinIsr
        expr: kafka_cluster_partition_underminisr{topic="__transaction_state"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} has too few in-sync replicas"
          description: Every transactional id of this partition stands still.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync

      - alert: FencepostProducerGone
        expr: fencepost_txn_findings{finding="producer-gone",kind="certain"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A producer has gone and left its transaction open
          description: It holds back read_committed consumers until its timeout.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#producer-gone

      - alert: FencepostApplicationMistake
        expr: fencepost_txn_findings{finding!="producer-gone",kind="certain"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "txn advise reports {{ $labels.finding }}"
          description: It can lead to duplicates, losses or frozen consumers.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#application-mistakes

      - alert: FencepostApplicationSuspect
        expr: fencepost_txn_findings{kind="guess"} > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "txn advise suspects {{ $labels.finding }}"
          description: If the application is right, add the finding to fencepost.advice.silence.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#application-mistakes

      # A busy broker always has pending markers, so only old ones count.
      - alert: FencepostMarkerBacklog
        expr: |
          (fencepost_txn_markers_pending > 0 and fencepost_txn_oldest_decided_seconds > 5)
          or kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Decided transactions do not complete"
          description: Their markers or their last records cannot be written.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#missing-marker

      - alert: FencepostSlowCoordinatorLoad
        expr: |
          (kafka_server_transaction_coordinator_metrics_partition_load_time_max > 10000
            or kafka_server_group_coordinator_metrics_partition_load_time_max > 10000)
          and time() - process_start_time_seconds < 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A coordinator partition took {{ $value }} ms to load"
          description: Every restart keeps clients waiting for at least this long.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#slow-load

      - alert: FencepostQuorumLost
        expr: |
          kafka_server_raft_metrics_current_leader == -1
          or (kafka_server_broker_metadata_metrics_last_applied_record_lag_ms > 30000 and fencepost_quorum_lagging_voters == -1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This broker hears from no active controller
          description: No leader can be elected. Check that a majority of the controllers runs, and stop no broker.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone

      - alert: FencepostQuorumDegraded
        expr: max without (instance, pod, kubernetes_pod_name) (fencepost_quorum_lagging_voters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} controllers are down or behind"
          description: The next failure may lose the quorum. Run `fencepost cluster quorum`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone

      - alert: FencepostBrokerFenced
        expr: max without (instance, pod, kubernetes_pod_name) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers have left the cluster"
          description: Run `fencepost doctor`. Remove a retired broker with `fencepost cluster unregister`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone

      # The third line finds a job that has lost all of its brokers within a day, as when their pods cannot be scheduled.
      # The last finds that nothing is scraped at all. A backup alone is no fault, because its source can be Apache Kafka.
      - alert: FencepostBrokerDown
        expr: |
          up{job="fencepost"} == 0
          or (up == 0 and on (job, instance) last_over_time(fencepost_ready[7d]))
          or on (job) (group by (job) (last_over_time(fencepost_ready[1d])) unless on (job) fencepost_ready)
          or on () (absent(fencepost_ready) unless on () fencepost_backup_point_age_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A broker does not answer scrapes
          description: Its other alerts cannot fire. Look at its process, its machine and its log.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#node-gone

      - alert: FencepostOfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are offline"
          description: Their replicas are down or damaged, possibly on other brokers. Run `fencepost doctor`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#offline-partition

      - alert: FencepostUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have too few in-sync replicas"
          description: They refuse acks=all, and consumers get no new records.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync

      - alert: FencepostUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: A follower is down or cannot keep up.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync

      - alert: FencepostIsrFlapping
        expr: changes(kafka_server_replicamanager_isrshrinks_total[15m]) > 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Followers keep falling out of sync"
          description: Each time, producers with acks=all wait for replica.lag.time.max.ms.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync

      - alert: FencepostDamagedBatches
        expr: fencepost_scrub_damaged_logs > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} logs have damaged batches that no replica has restored"
          description: Consumers stop there. The broker's log names the files and offsets.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#damaged-batches

      - alert: FencepostFollowerFailed
        expr: kafka_server_replicafetchermanager_failedpartitionscount > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} followers have stopped fetching"
          description: The broker's log gives the reason.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#replica-out-of-sync

      - alert: FencepostCoordinatorRefused
        expr: |
          fencepost_txn_coordinator_partitions{state="refused"} > 0
          or kafka_server_group_coordinator_metrics_num_partitions{state="refused"} > 0
          or kafka_server_share_coordinator_metrics_num_partitions{state="refused"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "This broker leads partitions of a coordinator's topic, and does not serve them"
          description: Their groups and transactional ids get COORDINATOR_NOT_AVAILABLE.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#refused-coordinator

      - alert: FencepostDeadLettersStuck
        expr: fencepost_share_dead_letters_stuck_partitions > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} share partitions cannot write their dead letters"
          description: Their groups soon get no new records there. Run `fencepost doctor`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stuck-dead-letters

      - alert: FencepostRemoteStoreUnavailable
        expr: fencepost_remote_store_available == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The store of the tiered topics cannot be used
          description: Consumers of remote offsets stand still, and the disk fills because no segment is uploaded. Run `fencepost doctor`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store

      # An outage of the whole store has the alert above.
      - alert: FencepostRemoteUploadsStalled
        expr: fencepost_remote_stalled_partitions > 0 unless fencepost_remote_store_available == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} tiered partitions cannot move their segments"
          description: The disk fills until they can. Run `fencepost doctor` for the cause.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store

      - alert: FencepostRemoteSegmentsDamaged
        expr: fencepost_remote_damaged_segments > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} remote segments have an object that is missing or damaged"
          description: Consumers stop there. Run `fencepost doctor` for the objects and their offsets.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store

      - alert: FencepostRemoteObjectsStay
        expr: fencepost_remote_stray_bytes > 0 or fencepost_remote_store_claimed == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: The remote store keeps objects that no broker will delete
          description: They cost only room. Run `fencepost doctor` for the way to remove them.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store

      # Raise the 10 minutes if your transactions normally stay open for longer.
      - alert: FencepostRemoteUploadHeld
        expr: fencepost_remote_held_bytes > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A transaction keeps {{ $value | humanize1024 }}B of {{ $labels.topic }}/{{ $labels.partition }} from the remote store"
          description: "It belongs to {{ with $labels.transactional_id }}{{ . }}, {{ end }}producer {{ $labels.producer_id }}, and the disk fills until it ends. Run `fencepost txn who-holds`."
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#remote-store

      # Raise the 120 s if `backup run` has a longer --every. The second line finds a backup that has stopped within a week.
      - alert: FencepostBackupStale
        expr: |
          fencepost_backup_point_age_seconds > 120
          or (last_over_time(fencepost_backup_point_age_seconds[7d]) unless on (job) fencepost_backup_point_age_seconds)
          or on (job) (up{job="fencepost-backup"} == 0 unless on (job) fencepost_backup_point_age_seconds)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The backup has no recent point that is whole
          description: A disaster would lose all that was written since its last one. Read the log of `fencepost backup run`.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stale-backup

      # A backup in a new pod or on a new machine cannot know that an empty store has had points.
      - alert: FencepostBackupHistoryLost
        expr: max by (job) (fencepost_backup_point_number) < max by (job) (max_over_time(fencepost_backup_point_number[1d]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The backup writes to a store that lacks its earlier points
          description: Unless you have given it a new store, the old one was emptied or its disk is not mounted.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stale-backup

      - alert: FencepostBackupNeedsAttention
        expr: fencepost_backup_point_doubtful > 0 or fencepost_backup_pruning_paused > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The backup writes doubtful points, or deletes no old ones
          description: The log of `fencepost backup run` says which right or confirmation it lacks.
          runbook_url: https://github.com/fencepost/fencepost/blob/main/docs/runbook.md#stale-backup
