# Alerts for Prometheus. A job is a cluster. Each alert names the command to run first.
groups:
  - name: sealmq
    rules:
      - alert: SealMQNodeDown
        expr: up{job=~"sealmq.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          command: sealmq doctor

      - alert: SealMQClusterDown
        expr: max by (job) (up{job=~"sealmq.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node answers Prometheus"
          command: sealmq doctor

      - alert: SealMQCannotStore
        expr: max by (job) (sealmq_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster cannot store messages"
          command: sealmq doctor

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
          summary: "A node is cut off, or lacks data"
          command: sealmq status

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

      - alert: SealMQVersionsDiffer
        expr: count by (job) (count by (job, version) (sealmq_node_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Nodes run different versions"
          command: sealmq upgrade status

      - alert: SealMQStatesDiffered
        expr: increase(sealmq_checksums_total{result!~"same|unknown"}[2h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} found that states differ; please report it"
          command: sealmq status

      - alert: SealMQClockWrong
        expr: sealmq_clock_offset_seconds != 0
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
          summary: "The cluster's time is ahead of the clocks of its nodes"
          command: sealmq doctor

      - alert: SealMQTimeHeld
        expr: max by (job) (sealmq_time_held_seconds) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks have stepped and do not agree: expiry, delayed messages and backups wait"
          command: sealmq doctor

      - alert: SealMQDiskFilling
        expr: predict_linear(sealmq_disk_room_bytes[6h], 4 * 86400) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} is full within four days"
          command: sealmq capacity

      - alert: SealMQDiskNearlyFull
        expr: sealmq_disk_room_bytes < 0.05 * sealmq_disk_size_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.node }} has little room left"
          command: sealmq mailbox ls --sort bytes

      - alert: SealMQDiskSlow
        expr: histogram_quantile(0.99, rate(sealmq_fsync_seconds_bucket[10m])) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} is slow"
          command: sealmq doctor

      - alert: SealMQCertificateEndsSoon
        expr: sealmq_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.node }} ends within 30 days"
          command: sealmq renew

      - alert: SealMQCertificateEnds
        expr: sealmq_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.node }} ends within 7 days"
          command: sealmq renew

      - alert: SealMQAuthorityEnds
        expr: min by (job) (sealmq_authority_expiry_timestamp_seconds) - time() < 180 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "An authority ends within 180 days"
          command: sealmq authority ls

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
          summary: "{{ $value }} mailbox(es) have messages that receivers cannot open or keep putting off"
          command: sealmq mailbox ls --trouble handed_back

      - alert: SealMQMailboxTooOld
        expr: sum by (job) (sealmq_mailboxes{trouble="too_old"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have messages that wait for longer than their target-age"
          command: sealmq mailbox ls --trouble too_old

      - alert: SealMQMailboxFull
        expr: sum by (job) (sealmq_mailboxes{trouble="full"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) refuse messages"
          command: sealmq mailbox ls --trouble full

      - alert: SealMQMailboxDeadGrowing
        expr: sum by (job) (sealmq_mailboxes{trouble="dead_growing"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mailbox(es) have new dead messages"
          command: sealmq mailbox ls --trouble dead_growing

      - alert: SealMQMessagesExpire
        expr: max by (job) (increase(sealmq_messages_expired_total[1h])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Messages reach the end of their life unread"
          command: sealmq mailbox ls --output json

      - alert: SealMQDeadMessagesEnd
        expr: max by (job) (sealmq_dead_messages_ending) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} dead message(s) are removed within a day"
          command: sealmq mailbox ls --sort dead

      - alert: SealMQRequestsDenied
        expr: sum by (job) (rate(sealmq_errors_total{code="permission_denied"}[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A service lacks a grant, or tries what it should not"
          command: sealmq grant ls

      - alert: SealMQErasureStuck
        expr: sealmq_erasures_pending > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} has not finished an erasure"
          command: sealmq erasure show NAME

      - alert: SealMQBackupLate
        expr: max by (job) (sealmq_backup_age_seconds > 2 * (sealmq_backup_every_seconds > 0) + 600)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Scheduled backups have stopped"
          command: sealmq backup status

      - alert: SealMQBackupNotVerified
        expr: max by (job) (sealmq_backup_verified_age_seconds and sealmq_backup_number > 0) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No backup of the last two days was verified"
          command: sealmq backup verify

      - alert: SealMQBackupLacksMessages
        expr: max by (job) (sealmq_backup_lost_messages) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup lacks messages that no node could read"
          command: sealmq backup status

      - alert: SealMQLedgerNotShipped
        expr: max by (job) (sealmq_backup_ledger_entries > sealmq_backup_ledger_shipped
          and sealmq_backup_number > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A restore would undo an erasure, a block or a removed grant"
          command: sealmq backup status
