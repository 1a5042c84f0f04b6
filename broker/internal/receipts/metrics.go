package receipts

import "github.com/prometheus/client_golang/prometheus"

// Metrics counts what becomes of receipts.
type Metrics struct {
	stored, gone, overdue, unwanted prometheus.Counter
}

// NewMetrics registers the counters.
func NewMetrics(to prometheus.Registerer) Metrics {
	stored := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "sealmq_receipts_stored_total", Help: "Receipts stored in their receipt mailboxes.",
	})
	dropped := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sealmq_receipts_dropped_total",
		Help: "Receipts that were dropped because their mailbox was deleted (gone), stayed full or paused (overdue), " +
			"or does not accept them (unwanted).",
	}, []string{"reason"})
	to.MustRegister(stored, dropped)
	reason := dropped.WithLabelValues
	return Metrics{stored, reason("gone"), reason("overdue"), reason("unwanted")}
}

// CountWaiting returns the number of receipts in the outboxes of the groups that this node leads.
func (s *Service) CountWaiting() float64 {
	var sum int64
	for _, g := range s.mail {
		sum += g.carrier.waiting.Load()
	}
	return float64(sum)
}

// LongestWaitSeconds returns how long the oldest receipt in the outboxes of the groups that this node leads has waited,
// or 0 if there is none.
func (s *Service) LongestWaitSeconds() float64 {
	var longest int64
	for _, g := range s.mail {
		if ended := g.carrier.oldestMillis.Load(); ended != 0 {
			longest = max(longest, g.NowMillis()-ended)
		}
	}
	return float64(longest) / 1000
}
