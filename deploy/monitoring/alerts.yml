# Alerts for Prometheus. Each job is one cluster. Each alert names the command to run first.
# Every alert is tested both firing and not firing: promtool test rules alerts_test.yml
groups:
  - name: sealmq
    rules:
      - alert: SealMQNodeDown
        expr: up{job=~"sealmq.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond to Prometheus"
          command: sealmq doctor

      - alert: SealMQClusterDown
        expr: max by (job) (up{job=~"sealmq.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node responds to Prometheus"
          command: sealmq doctor

      # Fires if no job has a matching name, or if a job has lost its targets within the last day.
      - alert: SealMQClusterNotScraped
        expr: absent(up{job=~"sealmq.*"})
          or (max by (job) (max_over_time(up{job=~"sealmq.*"}[1d])) unless max by (job) (up{job=~"sealmq.*"}))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no targets for a cluster, so its other alerts cannot fire"
          command: sealmq status

      # Targets that are down have their own alert. Two targets for the same node count once.
      - alert: SealMQNodeNotScraped
        expr: max by (job) (sealmq_cluster_nodes)
          > count by (job) (count by (job, node) (sealmq_node_info)) + sum by (job) (1 - up{job=~"sealmq.*"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A node is missing from the Prometheus targets"
          command: sealmq status

      # Catches failures that are each too short for another alert. A rolling restart stays below these thresholds.
      - alert: SealMQNodeFlaps
        expr: max by (job, instance) (changes(process_start_time_seconds{job=~"sealmq.*"}[1h]) > 3
          or changes(up{job=~"sealmq.*"}[1h]) > 6
          or changes(sealmq_ready[1h]) > 10
          or changes(sealmq_peers_missing[1h]) > 20)
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting, becoming unready or losing its peers"
          command: sealmq doctor

      # A node is ready if its own groups work. The second condition finds a group that no ready node holds.
      - alert: SealMQCannotStore
        expr: max by (job) (sealmq_ready) == 0
          or count by (job) (count by (job, group) (last_over_time(sealmq_group_term[1d]))
            unless count by (job, group) (sealmq_group_term and on (job, instance) sealmq_ready == 1))
          and on (job) sealmq_ready
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster cannot store messages"
          command: sealmq doctor

      - alert: SealMQClusterClosed
        expr: max by (job) (sealmq_cluster_closed) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The restored cluster is still closed to services"
          command: sealmq backup open

      - alert: SealMQNodeNotReady
        expr: sealmq_ready == 0 and on (job) max by (job) (sealmq_ready) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is not ready"
          command: sealmq doctor

      - alert: SealMQCopyMissing
        expr: max by (job) (sealmq_peers_missing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A node is disconnected from its peers or is missing data"
          command: sealmq status

      - alert: SealMQVotersLost
        expr: max by (job) (sealmq_group_voters_lost) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A group has lost {{ $value }} voter(s), so it has fewer copies"
          command: sealmq node ls

      - alert: SealMQNodeBehind
        expr: sealmq_group_applied_index < on (job, group) group_left
          max by (job, group) (sealmq_group_commit_index offset 2m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is minutes behind in group {{ $labels.group }}"
          command: sealmq status

      - alert: SealMQLeadersChange
        expr: max by (job, group) (changes(sealmq_group_term[1h])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} keeps electing leaders"
          command: sealmq doctor

      - alert: SealMQSettingsDiffer
        expr: max by (job) (sealmq_peers_differing) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Nodes are configured differently"
          command: sealmq doctor

      # A restart or a missed scrape does not reset the one-day wait.
      - alert: SealMQVersionsDiffer
        expr: count by (job) (count by (job, version) (last_over_time(sealmq_node_info[15m]))) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Nodes run different versions"
          command: sealmq upgrade status

      # increase() misses the events between a node's start and the first scrape.
      - alert: SealMQStatesDiffered
        expr: increase(sealmq_checksums_total{result!~"same|unknown"}[2h]) > 0
          or (sealmq_checksums_total{result!~"same|unknown"} > 0
          and on (job, instance) time() - process_start_time_seconds < 7200)
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} found that the replicas' states differ; please report this as a bug"
          command: sealmq status

      # Nodes compare their clocks only with each other. Prometheus's clock reveals an error that they all share.
      - alert: SealMQClockWrong
        expr: sealmq_clock_offset_seconds != 0
          or abs(sealmq_clock_timestamp_seconds - timestamp(sealmq_clock_timestamp_seconds)) > 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.node }} is wrong"
          command: sealmq doctor

      - alert: SealMQTimeAhead
        expr: max by (job) (sealmq_time_ahead_seconds) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster's time is ahead of the nodes' clocks"
          command: sealmq doctor

      - alert: SealMQTimeHeld
        expr: max by (job) (sealmq_time_held_seconds) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks jumped and disagree, so expiry, delayed messages and backups are paused"
          command: sealmq doctor

      - alert: SealMQDiskFilling
        expr: predict_linear(sealmq_disk_room_bytes[6h], 4 * 86400) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} will be full within four days"
          command: sealmq capacity

      - alert: SealMQDiskNearlyFull
        expr: sealmq_disk_room_bytes < 0.05 * sealmq_disk_size_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.node }} is nearly full"
          command: sealmq mailbox ls --sort bytes

      # The second condition catches an fsync that never returns, which appears in no histogram bucket.
      - alert: SealMQDiskSlow
        expr: histogram_quantile(0.99, rate(sealmq_fsync_seconds_bucket[10m])) > 0.8
          or (increase(sealmq_fsync_seconds_count[2m]) == 0 and sealmq_memory_proposals_bytes > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} is slow"
          command: sealmq doctor

      - alert: SealMQDiskStalled
        expr: sealmq_disk_stalled == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} is not responding"
          command: sealmq doctor

      - alert: SealMQDiskSlowerThanPeers
        expr: sealmq_disk_slow == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} is far slower than those of the other nodes"
          command: sealmq doctor

      - alert: SealMQCertificateEndsSoon
        expr: sealmq_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.node }} expires within 30 days"
          command: sealmq renew

      - alert: SealMQCertificateEnds
        expr: sealmq_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.node }} expires within 7 days"
          command: sealmq renew

      - alert: SealMQClientCertificateEndsSoon
        expr: min by (job) (sealmq_client_certificate_expiry_timestamp_seconds{temporary="false"}) - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of a service or an operator expires within 30 days and has not been renewed"
          command: sealmq doctor

      - alert: SealMQAuthorityEnds
        expr: min by (job) (sealmq_authority_expiry_timestamp_seconds) - time() < 180 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A CA certificate expires within 180 days"
          command: sealmq authority ls

      - alert: SealMQServiceUnsigned
        expr: min by (job) (sealmq_services{trouble="unsigned"}) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} service(s) have no valid signed name, so receivers refuse their messages"
          command: sealmq org status

      - alert: SealMQServiceSignatureEnding
        expr: min by (job) (sealmq_services{trouble="signature_ending"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} service(s) have a signed name that expires soon"
          command: sealmq org status

      - alert: SealMQMailboxUnsigned
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="unsigned"}[5m]))) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) lack a valid signed name or title, so senders refuse or skip them"
          command: sealmq mailbox ls --trouble unsigned

      - alert: SealMQMailboxSignatureEnding
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="signature_ending"}[5m]))) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have a signed name or title that expires soon"
          command: sealmq mailbox ls --trouble signature_ending

      - alert: SealMQMailboxNoKeyRecord
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="no_key_record"}[5m]))) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have never had keys, and refuse messages"
          command: sealmq mailbox ls --trouble no_key_record

      - alert: SealMQMailboxPaused
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="paused"}[5m]))) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) are paused, and refuse messages"
          command: sealmq mailbox ls --trouble paused

      - alert: SealMQMailboxNoReceiver
        expr: sum by (job) (sealmq_mailboxes{trouble="no_receiver"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have no receiver"
          command: sealmq mailbox ls --trouble no_receiver

      - alert: SealMQMailboxNoProgress
        expr: sum by (job) (sealmq_mailboxes{trouble="no_progress"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have receivers that acknowledge nothing"
          command: sealmq mailbox ls --trouble no_progress

      - alert: SealMQMailboxNoKey
        expr: sum by (job) (sealmq_mailboxes{trouble="no_key"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have messages that no receiver can open"
          command: sealmq mailbox ls --trouble no_key

      - alert: SealMQMailboxHandedBack
        expr: sum by (job) (sealmq_mailboxes{trouble="handed_back"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have messages that receivers cannot open or keep postponing"
          command: sealmq mailbox ls --trouble handed_back

      - alert: SealMQMailboxHeldKey
        expr: sum by (job) (sealmq_mailboxes{trouble="held_key"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have ordering keys that are held by dead letters"
          command: sealmq mailbox ls --trouble held_key

      - alert: SealMQMailboxOrderGap
        expr: sum by (job) (sealmq_mailboxes{trouble="order_gap"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have lost messages of ordering keys to expiry or overflow"
          command: sealmq mailbox ls --trouble order_gap

      # The range covers leader failovers. The first sends fail 10 days after this trouble begins.
      - alert: SealMQMailboxKeysEnding
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="keys_ending"}[5m]))) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have keys that expire within 10 days, and then refuse messages"
          command: sealmq mailbox ls --trouble keys_ending

      # The range covers leader failovers and short periods in which the receivers have caught up.
      - alert: SealMQMailboxTooOld
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="too_old"}[5m]))) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have messages that have waited longer than their target-age"
          command: sealmq mailbox ls --trouble too_old

      - alert: SealMQQuotaReached
        expr: max by (job) (max_over_time(sealmq_owners_over_quota[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} owner(s) have reached their storage quota"
          command: sealmq quota ls

      # A mailbox whose receivers are too slow is full only at some scrapes.
      - alert: SealMQMailboxFull
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="full"}[3m]))) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) are full and refuse messages"
          command: sealmq mailbox ls --trouble full

      - alert: SealMQMailboxDeadGrowing
        expr: sum by (job) (sealmq_mailboxes{trouble="dead_growing"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have new dead letters"
          command: sealmq mailbox ls --trouble dead_growing

      # The range covers leader failovers.
      - alert: SealMQMailboxFailing
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="failing"}[3m]))) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have only failed deliveries"
          command: sealmq mailbox ls --trouble failing

      - alert: SealMQMailboxRateTooLow
        expr: sum by (job) (max by (job, group) (max_over_time(sealmq_mailboxes{trouble="rate_too_low"}[3m]))) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have a backlog that may expire under their delivery rate"
          command: sealmq mailbox ls --trouble rate_too_low

      # Only the leader of a group counts its mailboxes. Group 0 has none.
      - alert: SealMQMailboxesNotCounted
        expr: max by (job, group) (sealmq_group_leading{group!="0"})
          unless max by (job, group) (sealmq_census_age_seconds < 7200)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The mailboxes of group {{ $labels.group }} are not counted, so their alerts cannot fire"
          command: sealmq mailbox ls --trouble any

      # After an outage, messages can expire before the first scrape.
      - alert: SealMQMessagesExpire
        expr: max by (job) (increase(sealmq_messages_expired_total[1h]) > 0
          or (sealmq_messages_expired_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600))
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Messages are expiring unread"
          command: sealmq mailbox ls --output json

      - alert: SealMQDeadMessagesEnd
        expr: max by (job) (sealmq_dead_messages_ending) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "At least {{ $value }} dead letter(s) will be deleted within a day"
          command: sealmq mailbox ls --sort dead

      - alert: SealMQReceiptsWait
        expr: max by (job) (sealmq_receipts_oldest_age_seconds) > 3600
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Receipts wait for a full or paused mailbox, and are dropped after three days"
          command: sealmq mailbox ls --output json

      # A single denied request does not fire the alert. A job that is denied every 15 minutes does.
      - alert: SealMQRequestsDenied
        expr: sum by (job) (increase(sealmq_errors_total{code="permission_denied"}[30m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Requests are being denied: a service lacks a grant or is attempting unauthorized access"
          command: sealmq grant ls

      # A restart does not reset the six-hour wait.
      - alert: SealMQErasureStuck
        expr: last_over_time(sealmq_erasures_pending[30m]) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} has not finished an erasure"
          command: sealmq erasure show NAME

      # A new or restored cluster has no backup and no schedule. To opt out, label its targets with backups: none.
      - alert: SealMQNoBackups
        expr: max by (job) (sealmq_backup_number{backups!="none"}) == 0
          or max by (job) (sealmq_backup_every_seconds{backups!="none"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster has no backup or no backup schedule"
          command: sealmq backup status

      # A backup that was created while the clocks were ahead has a negative age, and a node that is cut off reports too
      # high a one. Until the first backup, which gets 15 minutes, the age is several decades.
      - alert: SealMQBackupLate
        expr: (min by (job) (abs(sealmq_backup_age_seconds)) > max by (job) (2 * (sealmq_backup_every_seconds > 0)
          + clamp_max(sealmq_backup_every_seconds + 30, 1440)))
          and on (job) (sealmq_backup_age_seconds < 1e9
          or sealmq_backup_age_seconds offset 14m > 1e9 and sealmq_backup_every_seconds offset 14m > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Scheduled backups have stopped"
          command: sealmq backup status

      - alert: SealMQBackupsInexact
        expr: max by (job) (sealmq_backup_exact) == 0 and max by (job) (sealmq_backup_number) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A restore may lose jobs that workers were passing on"
          command: sealmq backup status

      # The range covers a restart, after which a node reports 1 until it has tested the destination.
      - alert: SealMQBackupDestinationUnusable
        expr: min_over_time(sealmq_backup_destination_usable[10m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} cannot use the backup destination"
          command: sealmq backup status

      # The metric is the age of the verified backup, so the threshold includes the backup interval.
      - alert: SealMQBackupNotVerified
        expr: max by (job) (abs(sealmq_backup_verified_age_seconds) > 2 * 86400 + sealmq_backup_every_seconds
          and sealmq_backup_number > 0)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No recent backup has been verified"
          command: sealmq backup verify

      - alert: SealMQBackupDamaged
        expr: max by (job) (sealmq_backup_damaged_objects) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} backup file(s) are damaged or missing"
          command: sealmq backup status

      # The next backup can replace the files between two scrapes.
      - alert: SealMQBackupWasDamaged
        expr: max by (job) (sealmq_backup_damage_found_timestamp_seconds) > 0
          unless max by (job) (sealmq_backup_damaged_objects) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "The backups were damaged, and no later backup has been verified yet"
          command: sealmq backup verify

      - alert: SealMQBackupLacksMessages
        expr: max by (job) (sealmq_backup_lost_messages) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup is missing messages that no node could read"
          command: sealmq backup status

      - alert: SealMQBackupSecretsOld
        expr: max by (job) (sealmq_backup_oldest_secrets_age_seconds) > 8 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The backups may contain secrets older than 8 days, so erasures do not take effect in time"
          command: sealmq backup prune --dry-run

      - alert: SealMQBackupDrillFailed
        expr: max by (job) (sealmq_backup_drill_failed) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "The newest restore drill has failed"
          command: sealmq backup status

      - alert: SealMQLedgerUnapplied
        expr: max by (job) (sealmq_backup_ledger_unapplied) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A recovery may have undone an erasure or a block"
          command: sealmq backup status

      - alert: SealMQLedgerNotShipped
        expr: max by (job) (sealmq_backup_ledger_entries > sealmq_backup_ledger_shipped
          and sealmq_backup_number > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A restore would undo an erasure, a block or a removed grant"
          command: sealmq backup status
