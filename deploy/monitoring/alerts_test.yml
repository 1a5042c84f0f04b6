# Cases for alerts.yml: promtool test rules alerts_test.yml
# Each series has one sample per minute. "1x4" is 1 from minute 0 to 4, "_x3" is three missing samples, and "stale" is
# a failed scrape. A check without exp_alerts expects that the alert does not fire.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: One node stops answering, and then all
    interval: 1m
    input_series:
      - {series: 'up{job="sealmq", instance="a"}', values: '1x2 0x12'}
      - {series: 'up{job="sealmq", instance="b"}', values: '1x9 0x5'}
    alert_rule_test:
      - {alertname: SealMQNodeDown, eval_time: 4m}
      - alertname: SealMQNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, instance: a}
            exp_annotations:
              summary: "a does not respond to Prometheus"
              command: sealmq doctor
      - {alertname: SealMQClusterDown, eval_time: 9m}
      - alertname: SealMQClusterDown
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "No node responds to Prometheus"
              command: sealmq doctor
      - {alertname: SealMQClusterNotScraped, eval_time: 11m}

  - name: The job has a name that the alerts do not match
    interval: 1m
    input_series:
      - {series: 'up{job="queue"}', values: '1x6'}
    alert_rule_test:
      - alertname: SealMQClusterNotScraped
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus has no targets for a cluster, so its other alerts cannot fire"
              command: sealmq status

  - name: One of two clusters loses its targets
    interval: 1m
    input_series:
      - {series: 'up{job="sealmq", instance="a"}', values: '1x2 stale'}
      - {series: 'up{job="sealmq-test"}', values: '1x10'}
    alert_rule_test:
      - {alertname: SealMQClusterNotScraped, eval_time: 7m}
      - alertname: SealMQClusterNotScraped
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "Prometheus has no targets for a cluster, so its other alerts cannot fire"
              command: sealmq status

  - name: A node of two is no target
    interval: 1m
    input_series:
      - {series: 'up{job="sealmq", instance="a"}', values: '1x10'}
      - {series: 'sealmq_node_info{job="sealmq", node="n1"}', values: '1x10'}
      - {series: 'sealmq_cluster_nodes{job="sealmq", node="n1"}', values: '2x10'}
    alert_rule_test:
      - alertname: SealMQNodeNotScraped
        eval_time: 10m
        exp_alerts: &NodeNotScraped
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "A node is missing from the Prometheus targets"
              command: sealmq status

  - name: A target is down, and later leads to the same node as the other
    interval: 1m
    input_series:
      - {series: 'up{job="sealmq", instance="a"}', values: '1x25'}
      - {series: 'up{job="sealmq", instance="b"}', values: '0x11 1x13'}
      - {series: 'sealmq_node_info{job="sealmq", instance="a", node="n1"}', values: '1x25'}
      - {series: 'sealmq_node_info{job="sealmq", instance="b", node="n1"}', values: '_x12 1x13'}
      - {series: 'sealmq_cluster_nodes{job="sealmq", node="n1"}', values: '2x25'}
    alert_rule_test:
      - {alertname: SealMQNodeNotScraped, eval_time: 11m}
      - {alertname: SealMQNodeNotScraped, eval_time: 22m, exp_alerts: *NodeNotScraped}

  - name: A node restarts between scrapes, again and again
    interval: 1m
    input_series:
      - {series: 'up{job="sealmq", instance="a"}', values: '1x12'}
      - {series: 'process_start_time_seconds{job="sealmq", instance="a"}', values: '0x2 170x2 350x2 530x2 710'}
    alert_rule_test:
      - {alertname: SealMQNodeFlaps, eval_time: 11m}
      - alertname: SealMQNodeFlaps
        eval_time: 12m
        exp_alerts: &NodeFlaps
          - exp_labels: {severity: warning, job: sealmq, instance: a}
            exp_annotations:
              summary: "a keeps restarting, becoming unready or losing its peers"
              command: sealmq doctor

  - name: A node answers every other scrape
    interval: 1m
    input_series:
      - {series: 'up{job="sealmq", instance="a"}', values: '1 0 1 0 1 0 1 0'}
    alert_rule_test:
      - {alertname: SealMQNodeFlaps, eval_time: 6m}
      - {alertname: SealMQNodeFlaps, eval_time: 7m, exp_alerts: *NodeFlaps}
      - {alertname: SealMQNodeDown, eval_time: 7m}

  - name: A node is ready at every other scrape
    interval: 1m
    input_series:
      - {series: 'sealmq_ready{job="sealmq", instance="a"}', values: '1 0 1 0 1 0 1 0 1 0 1 0'}
    alert_rule_test:
      - {alertname: SealMQNodeFlaps, eval_time: 10m}
      - {alertname: SealMQNodeFlaps, eval_time: 11m, exp_alerts: *NodeFlaps}

  - name: A link comes and goes
    interval: 1m
    input_series:
      - series: 'sealmq_peers_missing{job="sealmq", instance="a"}'
        values: '0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1'
    alert_rule_test:
      - {alertname: SealMQNodeFlaps, eval_time: 20m}
      - {alertname: SealMQNodeFlaps, eval_time: 21m, exp_alerts: *NodeFlaps}
      - {alertname: SealMQCopyMissing, eval_time: 21m}

  - name: One node is not ready, and then none is
    interval: 1m
    input_series:
      - {series: 'sealmq_ready{job="sealmq", node="n1"}', values: '1 0x12'}
      - {series: 'sealmq_ready{job="sealmq", node="n2"}', values: '1x8 0x4'}
    alert_rule_test:
      - {alertname: SealMQNodeNotReady, eval_time: 5m}
      - alertname: SealMQNodeNotReady
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "n1 is not ready"
              command: sealmq doctor
      - {alertname: SealMQCannotStore, eval_time: 8m}
      - alertname: SealMQCannotStore
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "The cluster cannot store messages"
              command: sealmq doctor
      - {alertname: SealMQNodeNotReady, eval_time: 10m}

  - name: A group moves to another node, which then stops
    interval: 1m
    input_series:
      - {series: 'sealmq_ready{job="sealmq", instance="a"}', values: '1x20'}
      - {series: 'sealmq_ready{job="sealmq", instance="b"}', values: '1x10 stale'}
      - {series: 'sealmq_group_term{job="sealmq", instance="a", group="0"}', values: '1x20'}
      - {series: 'sealmq_group_term{job="sealmq", instance="a", group="1"}', values: '1x4 stale'}
      - {series: 'sealmq_group_term{job="sealmq", instance="b", group="1"}', values: '_ _ _ 1x7 stale'}
    alert_rule_test:
      - {alertname: SealMQCannotStore, eval_time: 10m}
      - alertname: SealMQCannotStore
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "The cluster cannot store messages"
              command: sealmq doctor

  - name: A restored cluster is opened late
    interval: 1m
    input_series:
      - {series: 'sealmq_cluster_closed{job="sealmq", node="n1"}', values: '1x30 0'}
    alert_rule_test:
      - {alertname: SealMQClusterClosed, eval_time: 29m}
      - alertname: SealMQClusterClosed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The restored cluster is still closed to services"
              command: sealmq backup open
      - {alertname: SealMQClusterClosed, eval_time: 31m}

  - name: A node is cut off
    interval: 1m
    input_series:
      - {series: 'sealmq_peers_missing{job="sealmq", node="n1"}', values: '0x15 1x15'}
      - {series: 'sealmq_peers_missing{job="sealmq", node="n2"}', values: '0x31'}
    alert_rule_test:
      - {alertname: SealMQCopyMissing, eval_time: 30m}
      - alertname: SealMQCopyMissing
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "A node is disconnected from its peers or is missing data"
              command: sealmq status

  - name: A node follows closely, and then stops applying
    interval: 1m
    input_series:
      - {series: 'sealmq_group_commit_index{job="sealmq", group="1", node="n1"}', values: '100+100x20'}
      - {series: 'sealmq_group_applied_index{job="sealmq", group="1", node="n2"}', values: '90+100x10 1090x9'}
    alert_rule_test:
      - {alertname: SealMQNodeBehind, eval_time: 10m}
      - alertname: SealMQNodeBehind
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, group: "1", node: n2}
            exp_annotations:
              summary: "n2 is minutes behind in group 1"
              command: sealmq status

  - name: A few elections, and then one a minute
    interval: 1m
    input_series:
      - {series: 'sealmq_group_term{job="sealmq", group="1", node="n1"}', values: '1+1x3 4x9 5+1x15'}
    alert_rule_test:
      - {alertname: SealMQLeadersChange, eval_time: 13m}
      - alertname: SealMQLeadersChange
        eval_time: 28m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, group: "1"}
            exp_annotations:
              summary: "Group 1 keeps electing leaders"
              command: sealmq doctor

  - name: Settings differ for more than an hour
    interval: 1m
    input_series:
      - {series: 'sealmq_peers_differing{job="sealmq", node="n1"}', values: '0 1x61'}
    alert_rule_test:
      - {alertname: SealMQSettingsDiffer, eval_time: 60m}
      - alertname: SealMQSettingsDiffer
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "Nodes are configured differently"
              command: sealmq doctor

  - name: An upgrade and an erasure stand still, with a restart in between
    interval: 1m
    input_series:
      - {series: 'sealmq_node_info{job="sealmq", node="n1", version="v1"}', values: '1x200 stale _x5 1x1240'}
      - {series: 'sealmq_node_info{job="sealmq", node="n2", version="v2"}', values: '1x1445'}
      - {series: 'sealmq_node_info{job="sealmq-test", node="n1", version="v1"}', values: '1x1445'}
      - {series: 'sealmq_erasures_pending{job="sealmq", node="n1"}', values: '1x200 stale _x5 1x160 0x1079'}
      - {series: 'sealmq_erasures_pending{job="sealmq", node="n2"}', values: '0x1445'}
    alert_rule_test:
      - {alertname: SealMQErasureStuck, eval_time: 359m}
      - alertname: SealMQErasureStuck
        eval_time: 6h
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "n1 has not finished an erasure"
              command: sealmq erasure show NAME
      - {alertname: SealMQVersionsDiffer, eval_time: 23h}
      - alertname: SealMQVersionsDiffer
        eval_time: 24h
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "Nodes run different versions"
              command: sealmq upgrade status

  - name: States are the same or not compared, and then differ
    interval: 1m
    input_series:
      - {series: 'sealmq_checksums_total{job="sealmq", instance="a", node="n1", result="same"}', values: '0+1x5'}
      - {series: 'sealmq_checksums_total{job="sealmq", instance="a", node="n1", result="unknown"}', values: '0+1x5'}
      - {series: 'sealmq_checksums_total{job="sealmq", instance="a", node="n1", result="differs"}', values: '0x4 1'}
    alert_rule_test:
      - {alertname: SealMQStatesDiffered, eval_time: 4m}
      - alertname: SealMQStatesDiffered
        eval_time: 5m
        exp_alerts: &StatesDiffered
          - exp_labels: {severity: warning, job: sealmq, instance: a, node: n1, result: differs}
            exp_annotations:
              summary: "n1 found that the replicas' states differ; please report this as a bug"
              command: sealmq status

  - name: States differ and messages expire before the first scrape
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="sealmq", instance="a"}', values: '0x120'}
      - {series: 'sealmq_checksums_total{job="sealmq", instance="a", node="n1", result="differs"}', values: '1x120'}
      - {series: 'sealmq_messages_expired_total{job="sealmq", instance="a"}', values: '500x120'}
    alert_rule_test:
      - {alertname: SealMQStatesDiffered, eval_time: 1m, exp_alerts: *StatesDiffered}
      - alertname: SealMQMessagesExpire
        eval_time: 1m
        exp_alerts: &MessagesExpire
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "Messages are expiring unread"
              command: sealmq mailbox ls --output json
      - {alertname: SealMQMessagesExpire, eval_time: 1h}
      - {alertname: SealMQStatesDiffered, eval_time: 2h}

  - name: One clock is behind the others
    interval: 1m
    input_series:
      - {series: 'sealmq_clock_offset_seconds{job="sealmq", node="n1"}', values: '0x5 -30x5'}
      - {series: 'sealmq_clock_timestamp_seconds{job="sealmq", node="n1"}', values: '1+60x11'}
    alert_rule_test:
      - {alertname: SealMQClockWrong, eval_time: 10m}
      - alertname: SealMQClockWrong
        eval_time: 11m
        exp_alerts: &ClockWrong
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "The clock of n1 is wrong"
              command: sealmq doctor

  - name: All clocks are behind alike
    interval: 1m
    input_series:
      - {series: 'sealmq_clock_offset_seconds{job="sealmq", node="n1"}', values: '0x5'}
      - {series: 'sealmq_clock_timestamp_seconds{job="sealmq", node="n1"}', values: '-600+60x5'}
    alert_rule_test:
      - {alertname: SealMQClockWrong, eval_time: 5m, exp_alerts: *ClockWrong}

  - name: A step is held for 5 minutes, and another for longer
    interval: 1m
    input_series:
      - {series: 'sealmq_time_held_seconds{job="sealmq", node="n1"}', values: '900x5 0x5 900x10'}
    alert_rule_test:
      - {alertname: SealMQTimeHeld, eval_time: 11m}
      - alertname: SealMQTimeHeld
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The clocks jumped and disagree, so expiry, delayed messages and backups are paused"
              command: sealmq doctor

  - name: The cluster's time is ahead
    interval: 1m
    input_series:
      - {series: 'sealmq_time_ahead_seconds{job="sealmq", node="n1"}', values: '0x2 900x1'}
    alert_rule_test:
      - {alertname: SealMQTimeAhead, eval_time: 2m}
      - alertname: SealMQTimeAhead
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "The cluster's time is ahead of the nodes' clocks"
              command: sealmq doctor

  - name: One disk is full in a day, and one in a month
    interval: 1m
    input_series:
      - {series: 'sealmq_disk_room_bytes{job="sealmq", node="n1"}', values: '1440-1x62'}
      - {series: 'sealmq_disk_room_bytes{job="sealmq", node="n2"}', values: '43200-1x62'}
    alert_rule_test:
      - {alertname: SealMQDiskFilling, eval_time: 60m}
      - alertname: SealMQDiskFilling
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "The disk of n1 will be full within four days"
              command: sealmq capacity

  - name: A disk has no room left
    interval: 1m
    input_series:
      - {series: 'sealmq_disk_room_bytes{job="sealmq", node="n1"}', values: '60x5 0x5'}
      - {series: 'sealmq_disk_size_bytes{job="sealmq", node="n1"}', values: '1000x11'}
    alert_rule_test:
      - {alertname: SealMQDiskNearlyFull, eval_time: 10m}
      - alertname: SealMQDiskNearlyFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq, node: n1}
            exp_annotations:
              summary: "The disk of n1 is nearly full"
              command: sealmq mailbox ls --sort bytes

  - name: Every fsync is fast, and then one in ten takes over a second
    interval: 1m
    input_series:
      - {series: 'sealmq_fsync_seconds_bucket{job="sealmq", node="n1", le="0.4096"}', values: '0+100x12 1290+90x15'}
      - {series: 'sealmq_fsync_seconds_bucket{job="sealmq", node="n1", le="1.6384"}', values: '0+100x28'}
      - {series: 'sealmq_fsync_seconds_bucket{job="sealmq", node="n1", le="+Inf"}', values: '0+100x28'}
    alert_rule_test:
      - {alertname: SealMQDiskSlow, eval_time: 12m}
      - alertname: SealMQDiskSlow
        eval_time: 28m
        exp_alerts: &DiskSlow
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "The disk of n1 is slow"
              command: sealmq doctor

  - name: An fsync never returns, while another node is idle
    interval: 1m
    input_series:
      - {series: 'sealmq_fsync_seconds_count{job="sealmq", node="n1"}', values: '0+100x12 1200x12'}
      - {series: 'sealmq_memory_proposals_bytes{job="sealmq", node="n1"}', values: '4096x25'}
      - {series: 'sealmq_fsync_seconds_count{job="sealmq", node="n2"}', values: '7x25'}
      - {series: 'sealmq_memory_proposals_bytes{job="sealmq", node="n2"}', values: '0x25'}
    alert_rule_test:
      - {alertname: SealMQDiskSlow, eval_time: 12m}
      - {alertname: SealMQDiskSlow, eval_time: 25m, exp_alerts: *DiskSlow}

  - name: A disk hangs, first for a moment and then for good
    interval: 1m
    input_series:
      - {series: 'sealmq_disk_stalled{job="sealmq", node="n1"}', values: '0 1 0 1x5'}
      - {series: 'sealmq_disk_stalled{job="sealmq", node="n2"}', values: '0x8'}
    alert_rule_test:
      - {alertname: SealMQDiskStalled, eval_time: 1m}
      - alertname: SealMQDiskStalled
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "The disk of n1 is not responding"
              command: sealmq doctor

  - name: One disk is far slower, first for a moment and then for good
    interval: 1m
    input_series:
      - {series: 'sealmq_disk_slow{job="sealmq", node="n1"}', values: '0 1 0 1x5'}
      - {series: 'sealmq_disk_slow{job="sealmq", node="n2"}', values: '0x8'}
    alert_rule_test:
      - {alertname: SealMQDiskSlowerThanPeers, eval_time: 1m}
      - alertname: SealMQDiskSlowerThanPeers
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "The disk of n1 is far slower than those of the other nodes"
              command: sealmq doctor

  - name: A node's certificate has 31, 29 and 6 days left
    interval: 1m
    input_series:
      - series: 'sealmq_certificate_expiry_timestamp_seconds{job="sealmq", node="n1"}'
        values: '2678400x5 2505600x5 518400x5'
    alert_rule_test:
      - {alertname: SealMQCertificateEndsSoon, eval_time: 5m}
      - alertname: SealMQCertificateEndsSoon
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "A certificate of n1 expires within 30 days"
              command: sealmq renew
      - {alertname: SealMQCertificateEnds, eval_time: 11m}
      - alertname: SealMQCertificateEnds
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq, node: n1}
            exp_annotations:
              summary: "A certificate of n1 expires within 7 days"
              command: sealmq renew

  - name: A service's certificate has 31 and 29 days left, beside a temporary one
    interval: 1m
    input_series:
      - series: 'sealmq_client_certificate_expiry_timestamp_seconds{job="sealmq", temporary="false"}'
        values: '2678400x5 2505600x60'
      - series: 'sealmq_client_certificate_expiry_timestamp_seconds{job="sealmq", temporary="true"}'
        values: '86400x66'
    alert_rule_test:
      - {alertname: SealMQClientCertificateEndsSoon, eval_time: 65m}
      - alertname: SealMQClientCertificateEndsSoon
        eval_time: 66m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The certificate of a service or an operator expires within 30 days and has not been renewed"
              command: sealmq doctor

  - name: An authority has 181 and 179 days left
    interval: 1m
    input_series:
      - {series: 'sealmq_authority_expiry_timestamp_seconds{job="sealmq", node="n1"}', values: '15638400x5 15465600x60'}
    alert_rule_test:
      - {alertname: SealMQAuthorityEnds, eval_time: 65m}
      - alertname: SealMQAuthorityEnds
        eval_time: 66m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "A CA certificate expires within 180 days"
              command: sealmq authority ls

  - name: Mailboxes get into each kind of trouble
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="no_receiver"}', values: '0x2 1x2'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="no_progress"}', values: '0x2 2x2'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="no_key"}', values: '0x2 3x2'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="handed_back"}', values: '0x2 4x2'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="dead_growing"}', values: '0x2 5x2'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="held_key"}', values: '0x2 6x2'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="order_gap"}', values: '0x2 7x2'}
    alert_rule_test:
      - {alertname: SealMQMailboxNoReceiver, eval_time: 4m}
      - alertname: SealMQMailboxNoReceiver
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "1 mailbox(es) have no receiver"
              command: sealmq mailbox ls --trouble no_receiver
      - {alertname: SealMQMailboxNoProgress, eval_time: 4m}
      - alertname: SealMQMailboxNoProgress
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) have receivers that acknowledge nothing"
              command: sealmq mailbox ls --trouble no_progress
      - {alertname: SealMQMailboxNoKey, eval_time: 4m}
      - alertname: SealMQMailboxNoKey
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "3 mailbox(es) have messages that no receiver can open"
              command: sealmq mailbox ls --trouble no_key
      - {alertname: SealMQMailboxHandedBack, eval_time: 4m}
      - alertname: SealMQMailboxHandedBack
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "4 mailbox(es) have messages that receivers cannot open or keep postponing"
              command: sealmq mailbox ls --trouble handed_back
      - {alertname: SealMQMailboxHeldKey, eval_time: 4m}
      - alertname: SealMQMailboxHeldKey
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "6 mailbox(es) have ordering keys that are held by dead letters"
              command: sealmq mailbox ls --trouble held_key
      - {alertname: SealMQMailboxOrderGap, eval_time: 4m}
      - alertname: SealMQMailboxOrderGap
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "7 mailbox(es) have lost messages of ordering keys to expiry or overflow"
              command: sealmq mailbox ls --trouble order_gap
      - {alertname: SealMQMailboxDeadGrowing, eval_time: 4m}
      - alertname: SealMQMailboxDeadGrowing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "5 mailbox(es) have new dead letters"
              command: sealmq mailbox ls --trouble dead_growing

  - name: Keys expire soon through a change of leaders, until their owner renews them
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="keys_ending"}', values: '0 2x29 stale'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n2", trouble="keys_ending"}', values: '_x33 2x30 0x9'}
    alert_rule_test:
      - {alertname: SealMQMailboxKeysEnding, eval_time: 60m}
      - alertname: SealMQMailboxKeysEnding
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) have keys that expire within 10 days, and then refuse messages"
              command: sealmq mailbox ls --trouble keys_ending
      - {alertname: SealMQMailboxKeysEnding, eval_time: 71m}

  - name: Messages stay too old through a change of leaders
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="too_old"}', values: '0 1x14 stale'}
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n2", trouble="too_old"}', values: '_x18 1x13'}
    alert_rule_test:
      - {alertname: SealMQMailboxTooOld, eval_time: 30m}
      - alertname: SealMQMailboxTooOld
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "1 mailbox(es) have messages that have waited longer than their target-age"
              command: sealmq mailbox ls --trouble too_old

  - name: A mailbox is full once, and later at every other scrape
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", trouble="full"}', values: '1 0x8 1 0 1 0 1 0'}
    alert_rule_test:
      - {alertname: SealMQMailboxFull, eval_time: 5m}
      - alertname: SealMQMailboxFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "1 mailbox(es) are full and refuse messages"
              command: sealmq mailbox ls --trouble full

  - name: An owner keeps reaching its storage quota
    interval: 1m
    input_series:
      - {series: 'sealmq_owners_over_quota{job="sealmq", node="n1"}', values: '1 0x8 1 0 1 0 1 0'}
    alert_rule_test:
      - {alertname: SealMQQuotaReached, eval_time: 5m}
      - alertname: SealMQQuotaReached
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "1 owner(s) have reached their storage quota"
              command: sealmq quota ls

  - name: The leader of a group stops counting
    interval: 1m
    input_series:
      - {series: 'sealmq_group_leading{job="sealmq", group="0"}', values: '1x66'}
      - {series: 'sealmq_group_leading{job="sealmq", group="1"}', values: '1x66'}
      - {series: 'sealmq_census_age_seconds{job="sealmq", group="1"}', values: '5x5 stale'}
    alert_rule_test:
      - {alertname: SealMQMailboxesNotCounted, eval_time: 65m}
      - alertname: SealMQMailboxesNotCounted
        eval_time: 66m
        exp_alerts: &MailboxesNotCounted
          - exp_labels: {severity: warning, job: sealmq, group: "1"}
            exp_annotations:
              summary: "The mailboxes of group 1 are not counted, so their alerts cannot fire"
              command: sealmq mailbox ls --trouble any

  - name: A count never ends
    interval: 1m
    input_series:
      - {series: 'sealmq_group_leading{job="sealmq", group="1"}', values: '1x60'}
      - {series: 'sealmq_census_age_seconds{job="sealmq", group="1"}', values: '7200+60x60'}
    alert_rule_test:
      - {alertname: SealMQMailboxesNotCounted, eval_time: 60m, exp_alerts: *MailboxesNotCounted}

  - name: A message expires on a node that has run for long
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="sealmq", instance="a"}', values: '-86400x5'}
      - {series: 'sealmq_messages_expired_total{job="sealmq", instance="a"}', values: '7x4 8'}
    alert_rule_test:
      - {alertname: SealMQMessagesExpire, eval_time: 4m}
      - {alertname: SealMQMessagesExpire, eval_time: 5m, exp_alerts: *MessagesExpire}

  - name: Dead messages are about to be removed
    interval: 1m
    input_series:
      - {series: 'sealmq_dead_messages_ending{job="sealmq", node="n1"}', values: '0 3'}
      - {series: 'sealmq_dead_messages_ending{job="sealmq", node="n2"}', values: '0 3'}
    alert_rule_test:
      - {alertname: SealMQDeadMessagesEnd, eval_time: 0m}
      - alertname: SealMQDeadMessagesEnd
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "At least 3 dead letter(s) will be deleted within a day"
              command: sealmq mailbox ls --sort dead

  - name: Receipts wait for more than an hour
    interval: 1m
    input_series:
      - {series: 'sealmq_receipts_oldest_age_seconds{job="sealmq", node="n1"}', values: '3590 3650'}
      - {series: 'sealmq_receipts_oldest_age_seconds{job="sealmq", node="n2"}', values: '0 0'}
    alert_rule_test:
      - {alertname: SealMQReceiptsWait, eval_time: 0m}
      - alertname: SealMQReceiptsWait
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "Receipts wait for a full or paused mailbox, and are dropped after three days"
              command: sealmq mailbox ls --output json

  - name: A request is denied once in one cluster, and every 15 minutes in another
    interval: 1m
    input_series:
      - {series: 'sealmq_errors_total{job="sealmq-test", code="permission_denied"}', values: '0 1x61'}
      - {series: 'sealmq_errors_total{job="sealmq", code="permission_denied"}', values: '0 1x14 2x14 3x14 4x14 5x1'}
    alert_rule_test:
      - {alertname: SealMQRequestsDenied, eval_time: 60m}
      - alertname: SealMQRequestsDenied
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "Requests are being denied: a service lacks a grant or is attempting unauthorized access"
              command: sealmq grant ls

  - name: A restored cluster is never given backups again
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '0x60'}
      - {series: 'sealmq_backup_number{job="sealmq", node="n1"}', values: '0x60'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq", node="n1"}', values: '1800000000x60'}
      - {series: 'sealmq_backup_verified_age_seconds{job="sealmq", node="n1"}', values: '1800000000x60'}
      - {series: 'sealmq_backup_ledger_entries{job="sealmq", node="n1"}', values: '4x60'}
      - {series: 'sealmq_backup_ledger_shipped{job="sealmq", node="n1"}', values: '0x60'}
    alert_rule_test:
      - {alertname: SealMQNoBackups, eval_time: 59m}
      - alertname: SealMQNoBackups
        eval_time: 60m
        exp_alerts: &NoBackups
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The cluster has no backup or no backup schedule"
              command: sealmq backup status
      - {alertname: SealMQBackupLate, eval_time: 60m}
      - {alertname: SealMQBackupNotVerified, eval_time: 60m}
      - {alertname: SealMQLedgerNotShipped, eval_time: 60m}

  - name: The schedule is switched off, beside a cluster that wants no backups
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '300x5 0x60'}
      - {series: 'sealmq_backup_number{job="sealmq", node="n1"}', values: '9x66'}
      - {series: 'sealmq_backup_every_seconds{job="sealmq-test", backups="none"}', values: '0x66'}
      - {series: 'sealmq_backup_number{job="sealmq-test", backups="none"}', values: '0x66'}
    alert_rule_test:
      - {alertname: SealMQNoBackups, eval_time: 65m}
      - {alertname: SealMQNoBackups, eval_time: 66m, exp_alerts: *NoBackups}

  - name: A schedule never makes its first backup
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '300x60'}
      - {series: 'sealmq_backup_number{job="sealmq", node="n1"}', values: '0x60'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq", node="n1"}', values: '1800000000x60'}
    alert_rule_test:
      - {alertname: SealMQBackupLate, eval_time: 14m}
      - alertname: SealMQBackupLate
        eval_time: 15m
        exp_alerts: &BackupLate
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "Scheduled backups have stopped"
              command: sealmq backup status
      - {alertname: SealMQNoBackups, eval_time: 60m, exp_alerts: *NoBackups}

  - name: Scheduled backups stop
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '300x36'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq", node="n1"}', values: '0+60x36'}
    alert_rule_test:
      - {alertname: SealMQBackupLate, eval_time: 16m}
      - {alertname: SealMQBackupLate, eval_time: 17m, exp_alerts: *BackupLate}

  - name: A short schedule stops after a recovery, beside a cluster with a node that is cut off
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '10x2'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq", node="n1"}', values: '5+60x2'}
      - {series: 'sealmq_backup_ledger_unapplied{job="sealmq", node="n1"}', values: '0 1 1'}
      - {series: 'sealmq_backup_every_seconds{job="sealmq-cut", node="n1"}', values: '10x2'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq-cut", node="n1"}', values: '5+60x2'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq-cut", node="n2"}', values: '5x2'}
    alert_rule_test:
      - {alertname: SealMQBackupLate, eval_time: 1m}
      - {alertname: SealMQBackupLate, eval_time: 2m, exp_alerts: *BackupLate}
      - {alertname: SealMQLedgerUnapplied, eval_time: 1m}
      - alertname: SealMQLedgerUnapplied
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "A recovery may have undone an erasure or a block"
              command: sealmq backup status

  - name: A restore drill fails, and the next one passes
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_drill_failed{job="sealmq", node="n1"}', values: '0 1 0'}
    alert_rule_test:
      - {alertname: SealMQBackupDrillFailed, eval_time: 0m}
      - alertname: SealMQBackupDrillFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The newest restore drill has failed"
              command: sealmq backup status
      - {alertname: SealMQBackupDrillFailed, eval_time: 2m}

  - name: Backups stay inexact, beside a cluster that recovers and one without backups
    interval: 5m
    input_series:
      - {series: 'sealmq_backup_exact{job="sealmq", node="n1"}', values: '0x13'}
      - {series: 'sealmq_backup_number{job="sealmq", node="n1"}', values: '1+1x13'}
      - {series: 'sealmq_backup_exact{job="sealmq-recovers"}', values: '0x5 1 0x6'}
      - {series: 'sealmq_backup_number{job="sealmq-recovers"}', values: '1+1x13'}
      - {series: 'sealmq_backup_exact{job="sealmq-test"}', values: '0x13'}
      - {series: 'sealmq_backup_number{job="sealmq-test"}', values: '0x13'}
    alert_rule_test:
      - {alertname: SealMQBackupsInexact, eval_time: 59m}
      - alertname: SealMQBackupsInexact
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "A restore may lose jobs that workers were passing on"
              command: sealmq backup status

  - name: The newest backup is dated in the future, and no other follows
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '300x15'}
      - {series: 'sealmq_backup_age_seconds{job="sealmq", node="n1"}', values: '-86400+60x15'}
    alert_rule_test:
      - {alertname: SealMQBackupLate, eval_time: 15m, exp_alerts: *BackupLate}

  - name: Verification stops, beside a cluster with weekly backups
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_number{job="sealmq", node="n1"}', values: '9x66'}
      - {series: 'sealmq_backup_every_seconds{job="sealmq", node="n1"}', values: '300x66'}
      - {series: 'sealmq_backup_verified_age_seconds{job="sealmq", node="n1"}', values: '172800+60x66'}
      - {series: 'sealmq_backup_number{job="sealmq-weekly"}', values: '9x66'}
      - {series: 'sealmq_backup_every_seconds{job="sealmq-weekly"}', values: '604800x66'}
      - {series: 'sealmq_backup_verified_age_seconds{job="sealmq-weekly"}', values: '518400+60x66'}
    alert_rule_test:
      - {alertname: SealMQBackupNotVerified, eval_time: 65m}
      - alertname: SealMQBackupNotVerified
        eval_time: 66m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "No recent backup has been verified"
              command: sealmq backup verify

  - name: Damage is found and repaired, and a later backup is verified
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_damaged_objects{job="sealmq", node="n1"}', values: '0 2 0 0'}
      - {series: 'sealmq_backup_damage_found_timestamp_seconds{job="sealmq", node="n1"}', values: '0 50 50 0'}
    alert_rule_test:
      - {alertname: SealMQBackupDamaged, eval_time: 0m}
      - alertname: SealMQBackupDamaged
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "2 backup file(s) are damaged or missing"
              command: sealmq backup status
      - {alertname: SealMQBackupWasDamaged, eval_time: 1m}
      - {alertname: SealMQBackupDamaged, eval_time: 2m}
      - alertname: SealMQBackupWasDamaged
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The backups were damaged, and no later backup has been verified yet"
              command: sealmq backup verify
      - {alertname: SealMQBackupWasDamaged, eval_time: 3m}

  - name: One node cannot use the destination and restarts, and another fails once
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_destination_usable{job="sealmq", node="n1"}', values: '1 0x6 stale 1 0x6'}
      - {series: 'sealmq_backup_destination_usable{job="sealmq", node="n2"}', values: '1 0 1x14'}
    alert_rule_test:
      - {alertname: SealMQBackupDestinationUnusable, eval_time: 15m}
      - alertname: SealMQBackupDestinationUnusable
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq, node: n1}
            exp_annotations:
              summary: "n1 cannot use the backup destination"
              command: sealmq backup status

  - name: A group has lost 2 voter(s)
    interval: 1m
    input_series:
      - {series: 'sealmq_group_voters_lost{job="sealmq", group="1", node="n1"}', values: '0 2x15'}
    alert_rule_test:
      - {alertname: SealMQVotersLost, eval_time: 15m}
      - alertname: SealMQVotersLost
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "A group has lost 2 voter(s), so it has fewer copies"
              command: sealmq node ls

  - name: 2 service(s) have no valid signed name
    interval: 1m
    input_series:
      - {series: 'sealmq_services{job="sealmq", node="n1", trouble="unsigned"}', values: '0 2x10'}
    alert_rule_test:
      - {alertname: SealMQServiceUnsigned, eval_time: 10m}
      - alertname: SealMQServiceUnsigned
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "2 service(s) have no valid signed name, so receivers refuse their messages"
              command: sealmq org status

  - name: 2 service(s) have a signed name that expires soon
    interval: 1m
    input_series:
      - {series: 'sealmq_services{job="sealmq", node="n1", trouble="signature_ending"}', values: '0 2x60'}
    alert_rule_test:
      - {alertname: SealMQServiceSignatureEnding, eval_time: 60m}
      - alertname: SealMQServiceSignatureEnding
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 service(s) have a signed name that expires soon"
              command: sealmq org status

  - name: 2 mailbox(es) lack a valid signed name or title
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="unsigned"}', values: '0 2x10'}
    alert_rule_test:
      - {alertname: SealMQMailboxUnsigned, eval_time: 10m}
      - alertname: SealMQMailboxUnsigned
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) lack a valid signed name or title, so senders refuse or skip them"
              command: sealmq mailbox ls --trouble unsigned

  - name: 2 mailbox(es) have a signed name or title that expires soon
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="signature_ending"}', values: '0 2x60'}
    alert_rule_test:
      - {alertname: SealMQMailboxSignatureEnding, eval_time: 60m}
      - alertname: SealMQMailboxSignatureEnding
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) have a signed name or title that expires soon"
              command: sealmq mailbox ls --trouble signature_ending

  - name: 2 mailbox(es) have never had keys
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="no_key_record"}', values: '0 2x60'}
    alert_rule_test:
      - {alertname: SealMQMailboxNoKeyRecord, eval_time: 60m}
      - alertname: SealMQMailboxNoKeyRecord
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) have never had keys, and refuse messages"
              command: sealmq mailbox ls --trouble no_key_record

  - name: 2 mailbox(es) are paused
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="paused"}', values: '0 2x60'}
    alert_rule_test:
      - {alertname: SealMQMailboxPaused, eval_time: 60m}
      - alertname: SealMQMailboxPaused
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) are paused, and refuse messages"
              command: sealmq mailbox ls --trouble paused

  - name: Every delivery of two mailboxes fails
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="failing"}', values: '0 2x15'}
    alert_rule_test:
      - {alertname: SealMQMailboxFailing, eval_time: 10m}
      - alertname: SealMQMailboxFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) have only failed deliveries"
              command: sealmq mailbox ls --trouble failing

  - name: The rates of two mailboxes are too low
    interval: 1m
    input_series:
      - {series: 'sealmq_mailboxes{job="sealmq", group="1", node="n1", trouble="rate_too_low"}', values: '0 2x15'}
    alert_rule_test:
      - {alertname: SealMQMailboxRateTooLow, eval_time: 5m}
      - alertname: SealMQMailboxRateTooLow
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "2 mailbox(es) have a backlog that may expire under their delivery rate"
              command: sealmq mailbox ls --trouble rate_too_low

  - name: A backup lacks messages
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_lost_messages{job="sealmq", node="n1"}', values: '0 3'}
    alert_rule_test:
      - {alertname: SealMQBackupLacksMessages, eval_time: 0m}
      - alertname: SealMQBackupLacksMessages
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: sealmq}
            exp_annotations:
              summary: "The newest backup is missing messages that no node could read"
              command: sealmq backup status

  - name: Nobody prunes
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_oldest_secrets_age_seconds{job="sealmq", node="n1"}', values: '0 604800x4 777600x60'}
    alert_rule_test:
      - {alertname: SealMQBackupSecretsOld, eval_time: 65m}
      - alertname: SealMQBackupSecretsOld
        eval_time: 66m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "The backups may contain secrets older than 8 days, so erasures do not take effect in time"
              command: sealmq backup prune --dry-run

  - name: An entry of the ledger is shipped, and the next one is not
    interval: 1m
    input_series:
      - {series: 'sealmq_backup_number{job="sealmq", node="n1"}', values: '9x12'}
      - {series: 'sealmq_backup_ledger_entries{job="sealmq", node="n1"}', values: '1x6 2x5'}
      - {series: 'sealmq_backup_ledger_shipped{job="sealmq", node="n1"}', values: '0 1x11'}
    alert_rule_test:
      - {alertname: SealMQLedgerNotShipped, eval_time: 11m}
      - alertname: SealMQLedgerNotShipped
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: sealmq}
            exp_annotations:
              summary: "A restore would undo an erasure, a block or a removed grant"
              command: sealmq backup status
