rule_files: [outbox-alerts.yml]
tests:
  - name: A row grows old
    interval: 1m
    input_series:
      - {series: 'sealmq_outbox_oldest_row_seconds{job="shop", instance="a"}', values: '0+60x10'}
    alert_rule_test:
      - {alertname: SealMQOutboxStuck, eval_time: 5m}
      - alertname: SealMQOutboxStuck
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "Rows of an outbox are not being sent, or may be lost"
              command: sealmq outbox status

  - name: A young row is held
    interval: 1m
    input_series:
      - {series: 'sealmq_outbox_oldest_row_seconds{job="shop", instance="a"}', values: '1x10'}
      - {series: 'sealmq_outbox_held_rows{job="shop", instance="a"}', values: '0x5 1x5'}
    alert_rule_test:
      - {alertname: SealMQOutboxStuck, eval_time: 5m}
      - alertname: SealMQOutboxStuck
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "Rows of an outbox are not being sent, or may be lost"
              command: sealmq outbox status

  - name: A loss is not accepted
    interval: 1m
    input_series:
      - {series: 'sealmq_outbox_held_rows{job="shop", instance="a"}', values: '0x10'}
      - {series: 'sealmq_outbox_unaccepted{job="shop", instance="a"}', values: '0x5 1x5'}
    alert_rule_test:
      - {alertname: SealMQOutboxStuck, eval_time: 5m}
      - alertname: SealMQOutboxStuck
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "Rows of an outbox are not being sent, or may be lost"
              command: sealmq outbox status

  - name: The working relay vanishes, and the other cannot take over
    interval: 1m
    input_series:
      - {series: 'sealmq_outbox_active{job="shop", instance="a"}', values: '1x5 stale'}
      - {series: 'sealmq_outbox_active{job="shop", instance="b"}', values: '0x10'}
    alert_rule_test:
      - {alertname: SealMQOutboxWithoutRelay, eval_time: 5m}
      - alertname: SealMQOutboxWithoutRelay
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "No relay of an outbox is working"
              command: sealmq outbox status

  - name: One copy is skipped
    interval: 1m
    input_series:
      - {series: 'sealmq_outbox_skipped_copies_total{job="shop", instance="a"}', values: '0x70 1x70'}
    alert_rule_test:
      - {alertname: SealMQOutboxSkipsSubscriber, eval_time: 70m}
      - alertname: SealMQOutboxSkipsSubscriber
        eval_time: 72m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "Copies of an outbox's rows wait for a subscriber's title"
              command: sealmq outbox status
      - {alertname: SealMQOutboxSkipsSubscriber, eval_time: 135m}

  - name: Copies are skipped before the first scrape
    interval: 1m
    input_series:
      - {series: 'sealmq_outbox_skipped_copies_total{job="shop", instance="a"}', values: '3x70'}
    alert_rule_test:
      - alertname: SealMQOutboxSkipsSubscriber
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "Copies of an outbox's rows wait for a subscriber's title"
              command: sealmq outbox status
      - {alertname: SealMQOutboxSkipsSubscriber, eval_time: 65m}
