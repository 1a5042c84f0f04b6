package server

import "github.com/prometheus/client_golang/prometheus"

// receiptMetrics counts what becomes of receipts.
type receiptMetrics struct {
	stored, gone, overdue, unwanted prometheus.Counter
}

func newReceiptMetrics(to prometheus.Registerer) receiptMetrics {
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
	return receiptMetrics{stored, reason("gone"), reason("overdue"), reason("unwanted")}
}

// receiptsWaiting returns the number of receipts in the outboxes of the groups that this node leads.
func (s *Server) receiptsWaiting() float64 {
	var sum int64
	for _, g := range s.mail {
		sum += g.carrier.waiting.Load()
	}
	return float64(sum)
}

// receiptWaitSeconds returns how long the oldest of those receipts has waited, or 0 if there is none.
func (s *Server) receiptWaitSeconds() float64 {
	var longest uint64
	for _, g := range s.mail {
		if ended := g.carrier.oldestMillis.Load(); ended != 0 {
			longest = max(longest, millisBetween(ended, g.NowMillis()))
		}
	}
	return float64(longest) / 1000
}
