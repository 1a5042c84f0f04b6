package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The mailbox is empty, gets messages, has two leaders for one scrape, and then has none. Another cluster
// has a mailbox of the same name.
const autoscalingCases = `tests:
- interval: 1m
  input_series:
  - series: 'sealmq_mailbox_messages{job="sealmq",mailbox="billing.orders",node="n1",state="ready"}'
    values: 0 7 7 stale
  - series: 'sealmq_mailbox_messages{job="sealmq",mailbox="billing.orders",node="n1",state="leased"}'
    values: 0 2 2 stale
  - series: 'sealmq_mailbox_messages{job="sealmq",mailbox="billing.orders",node="n1",state="dead"}'
    values: 4 4 4 stale
  - series: 'sealmq_mailbox_messages{job="sealmq",mailbox="billing.orders",node="n2",state="ready"}'
    values: _ _ 7 stale
  - series: 'sealmq_mailbox_messages{job="sealmq",mailbox="other",node="n3",state="ready"}'
    values: 5 5 5 5
  - series: 'sealmq_mailbox_messages{job="test",mailbox="billing.orders",node="n1",state="ready"}'
    values: 99 99 99 99
  promql_expr_test:
  - {expr: %[1]q, eval_time: 0m, exp_samples: [{labels: '{}', value: 0}]}
  - {expr: %[1]q, eval_time: 1m, exp_samples: [{labels: '{}', value: 9}]}
  - {expr: %[1]q, eval_time: 2m, exp_samples: [{labels: '{}', value: 9}]}
  - {expr: %[1]q, eval_time: 3m, exp_samples: []}
`

func TestAutoscalingQuery(t *testing.T) {
	query := regexp.MustCompile("```promql\n(.*)").FindStringSubmatch(documentReader(t)("guides/workers.md"))[1]
	path := filepath.Join(t.TempDir(), "cases.yml")
	must(t, os.WriteFile(path, fmt.Appendf(nil, autoscalingCases, query), 0o600))
	promtool(t, "test", "rules", path)
}
