package broker

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/pki"
)

// metrics are all metrics of a node: about what it holds, about what clients do, and about its certificates.
type metrics struct {
	registry *timelyRegistry
	labelled prometheus.Registerer // adds a label with the node's name
	server   *server.Metrics

	addressRefusals *prometheus.CounterVec // by listener
}

// newMetrics creates a node's registry, in which every metric has the node's name as a label.
func newMetrics(node string) *metrics {
	registry := &timelyRegistry{Registry: prometheus.NewRegistry()}
	labelled := prometheus.WrapRegistererWith(prometheus.Labels{"node": node}, registry)
	refusals := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sealmq_address_refusals_total",
		Help: "Connections that were refused because of their address or their PROXY header.",
	}, []string{"listener"})
	labelled.MustRegister(refusals)
	return &metrics{registry, labelled, server.NewMetrics(labelled), refusals}
}

// registerMetrics registers the metrics about the process, the node's readiness and its certificates.
func (b *Broker) registerMetrics() {
	gauge := func(labels prometheus.Labels, name, help string, value func() float64) {
		o := prometheus.GaugeOpts{Name: "sealmq_" + name, Help: help, ConstLabels: labels}
		b.metrics.labelled.MustRegister(prometheus.NewGaugeFunc(o, value))
	}
	b.metrics.labelled.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	gauge(prometheus.Labels{"version": b.o.Version, "zone": b.o.Zone}, "node_info", "Version and zone of the node.",
		func() float64 { return 1 })
	gauge(nil, "cluster_nodes", "Number of nodes in the cluster.",
		func() float64 { return float64(len(b.node.Members())) })
	gauge(nil, "clock_timestamp_seconds", "Current time that this node uses, in Unix seconds.",
		func() float64 { return float64(b.node.NowMillis()) / 1000 })
	gauge(nil, "ready", "1 if this node considers the cluster able to store messages, otherwise 0. Same as /readyz.",
		func() float64 {
			if b.notReadyReason(true) != "" {
				return 0
			}
			return 1
		})
	for _, id := range b.identities.all() {
		labels := prometheus.Labels{"listener": id.section}
		ends := func() float64 { return float64(id.NotAfter().Unix()) }
		gauge(labels, "certificate_expiry_timestamp_seconds",
			"Expiry time of the listener's certificate, in Unix seconds.", ends)
		gauge(labels, "authority_expiry_timestamp_seconds",
			"Expiry time of the CA that issued the listener's certificate, in Unix seconds.",
			func() float64 {
				lives := id.Lives()
				for _, authority := range lives[1:] {
					if authority.Signer == lives[0].Signer {
						return float64(authority.UntilMillis / 1000)
					}
				}
				return 0
			})
	}
}

// metricsHandler returns the handler of /metrics. It records when the metrics were last read with an operator's
// certificate, which has more rights than a scraper needs.
func (b *Broker) metricsHandler() http.Handler {
	serve := promhttp.HandlerFor(b.metrics.registry, promhttp.HandlerOpts{})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name, _ := pki.PeerName(*r.TLS); name.Role == pki.Human {
			b.scrapedMillis.Store(b.node.NowMillis())
		}
		serve.ServeHTTP(w, r)
	})
}
