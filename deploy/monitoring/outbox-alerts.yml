# Alerts for the relays of "sealmq outbox". Each job is one outbox. Do not begin its name with "sealmq", or alerts.yml
# takes the relays for nodes. To test these rules: promtool test rules outbox-alerts_test.yml
groups:
  - name: sealmq-outbox
    rules:
      - alert: SealMQOutboxStuck
        expr: max by (job) (sealmq_outbox_oldest_row_seconds > 300 or sealmq_outbox_held_rows > 0
          or sealmq_outbox_unaccepted > 0)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Rows of an outbox are not being sent, or may be lost"
          command: sealmq outbox status

      # Also fires if all relays have vanished within the last day.
      - alert: SealMQOutboxWithoutRelay
        expr: max by (job) (max_over_time(sealmq_outbox_active[1d])) unless max by (job) (sealmq_outbox_active) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No relay of an outbox is working"
          command: sealmq outbox status

      # The second half finds the copies that a relay has made before its first scrape.
      - alert: SealMQOutboxSkipsSubscriber
        expr: max by (job) (increase(sealmq_outbox_skipped_copies_total[1h]) > 0
          or (sealmq_outbox_skipped_copies_total > 0 unless sealmq_outbox_skipped_copies_total offset 1h))
        labels: {severity: warning}
        annotations:
          summary: "Copies of an outbox's rows wait for a subscriber's title"
          command: sealmq outbox status
