package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/wire"
)

// Metrics count what clients do. Their only labels are result codes. There are none for mailboxes, principals or
// addresses, which are private and of which there may be millions.
type Metrics struct {
	to                                         prometheus.Registerer
	sends, duplicates, deliveries, acks, nacks prometheus.Counter
	failedBy                                   []prometheus.Counter // by wire.Code: counting costs no look-up
	refused, expired                           prometheus.Counter
}

// NewMetrics registers the metrics, so that they show 0 before there is a server.
func NewMetrics(to prometheus.Registerer) *Metrics {
	m := &Metrics{to: to}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: "sealmq_" + name, Help: help})
		to.MustRegister(c)
		return c
	}
	m.sends = counter("sends_total", "Messages stored, without duplicates.")
	m.duplicates = counter("send_duplicates_total", "Messages answered with the first answer to their id.")
	m.deliveries = counter("deliveries_total", "Messages delivered under a lease, redeliveries included.")
	m.acks = counter("acks_total", "Messages acknowledged.")
	m.nacks = counter("nacks_total", "Messages given back by receivers.")
	m.refused = counter("connections_refused_total", "Connections that were refused or did not prove an identity.")
	m.expired = counter("leases_expired_total", "Messages that came free because a lease or a delay ran out.")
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

func (m *Metrics) failures(code wire.Code) prometheus.Counter {
	if int(code) >= len(m.failedBy) {
		code = wire.CodeInternal
	}
	return m.failedBy[code]
}

// observe registers the metrics that are read from a running server.
func (m *Metrics) observe(s *Server) {
	m.to.MustRegister(&s.census, &s.certificates)
	for _, g := range []struct {
		name, help string
		value      func() float64
	}{
		{"connections", "Client connections.", func() float64 { return float64(s.clients.count()) }},
		{"memory_outboxes_bytes", "Answers and deliveries that wait to be written.",
			func() float64 { return float64(s.outboxes.used.Load()) }},
	} {
		m.to.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "sealmq_" + g.name, Help: g.help},
			g.value))
	}
}
