package server

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/wire"
)

// Metrics counts client activity. The only label of the counters is the result code. There are no labels for mailboxes,
// principals or addresses, because these are private and can number in the millions.
type Metrics struct {
	to                                         prometheus.Registerer
	sends, duplicates, deliveries, acks, nacks prometheus.Counter
	failedBy                                   []prometheus.Counter // by wire.Code: counting costs no look-up
	refused, expired                           prometheus.Counter
	receipts                                   receipts.Metrics
}

// NewMetrics registers the counters, so that they report 0 before the server has started.
func NewMetrics(to prometheus.Registerer) *Metrics {
	m := &Metrics{to: to, receipts: receipts.NewMetrics(to)}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: "sealmq_" + name, Help: help})
		to.MustRegister(c)
		return c
	}
	m.sends = counter("sends_total", "Messages stored, excluding duplicates.")
	m.duplicates = counter("send_duplicates_total",
		"Duplicate sends that were answered with the result of the original send.")
	m.deliveries = counter("deliveries_total", "Messages delivered under a lease, redeliveries included.")
	m.acks = counter("acks_total", "Messages acknowledged.")
	m.nacks = counter("nacks_total", "Messages that receivers returned to their mailbox.")
	m.refused = counter("connections_refused_total", "Connections that were refused or failed to authenticate.")
	m.expired = counter("leases_expired_total", "Messages that became deliverable because a lease or a delay expired.")
	failed := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sealmq_errors_total", Help: "Requests and items of requests that failed, by result code.",
	}, []string{"code"})
	to.MustRegister(failed)
	for code := range wire.Codes() {
		if wire.Code(code) == wire.CodeOK {
			// Success is no error, so its counter is not registered.
			m.failedBy = append(m.failedBy, prometheus.NewCounter(prometheus.CounterOpts{Name: "sealmq_none"}))
			continue
		}
		m.failedBy = append(m.failedBy, failed.WithLabelValues(wire.Code(code).String()))
	}
	return m
}

// failureCounter returns the counter of failures with a code. An unknown code counts as internal.
func (m *Metrics) failureCounter(code wire.Code) prometheus.Counter {
	if int(code) >= len(m.failedBy) {
		code = wire.CodeInternal
	}
	return m.failedBy[code]
}

// Connections returns the number of client connections.
func (s *Server) Connections() int { return s.clients.count() }

// activity returns the counters that a node reports to clients.
func (s *Server) activity() wire.Activity {
	read := func(c prometheus.Counter) uint64 {
		var value dto.Metric
		c.Write(&value)
		return uint64(value.GetCounter().GetValue())
	}
	return wire.Activity{
		Sent: read(s.metrics.sends), Delivered: read(s.metrics.deliveries), Acknowledged: read(s.metrics.acks),
		Connections: uint64(s.clients.count()),
	}
}

// registerServerMetrics registers the metrics that are read from a running server.
func (m *Metrics) registerServerMetrics(s *Server) {
	m.to.MustRegister(s.census, voterMetrics{s})
	m.to.MustRegister(s.names.Collectors()...)
	for _, g := range []struct {
		name, help string
		value      func() float64
	}{
		{"connections", "Client connections.", func() float64 { return float64(s.clients.count()) }},
		{"memory_outboxes_bytes", "Bytes of replies and deliveries that are waiting to be written to clients.",
			func() float64 { return float64(s.outboxes.used.Load()) }},
		{"owners_over_quota", "Owners that have reached their storage quota. Reported by nodes that lead a mail group.",
			s.storageQuotas.CountFull},
		{"receipts_waiting", "Receipts that wait to be stored, for messages in the groups that this node leads.",
			s.receipts.CountWaiting},
		{"receipts_oldest_age_seconds", "How long the oldest of those receipts has waited.",
			s.receipts.LongestWaitSeconds},
	} {
		m.to.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "sealmq_" + g.name, Help: g.help},
			g.value))
	}
}
