package outbox

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// A scrape reads the backlog if its figures are older than statusFresh, and waits for that at most statusTimeout.
const statusFresh, statusTimeout = 5 * time.Second, 8 * time.Second

// metrics are a relay's metrics. None names a mailbox.
type metrics struct {
	registry                        *prometheus.Registry
	sent, duplicates, expired, held prometheus.Counter
	repairs, skipped                prometheus.Counter
	active                          prometheus.Gauge
}

func newMetrics(db *Database) *metrics {
	rows := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sealmq_outbox_rows_total", Help: "Rows that this relay has finished with, by outcome.",
	}, []string{"outcome"})
	m := &metrics{
		registry: prometheus.NewRegistry(),
		sent:     rows.WithLabelValues("sent"), duplicates: rows.WithLabelValues("duplicate"),
		expired: rows.WithLabelValues("expired"), held: rows.WithLabelValues("held"),
		repairs: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "sealmq_outbox_repairs_total", Help: "Restores that this relay has repaired.",
		}),
		skipped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "sealmq_outbox_skipped_copies_total", Help: "Copies of topics' rows that had to wait for a title.",
		}),
		active: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "sealmq_outbox_active", Help: "1 if this relay holds the lease.",
		}),
	}
	m.registry.MustRegister(rows, m.repairs, m.skipped, m.active, &statusCollector{db: db}, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

var (
	databaseUpDesc = prometheus.NewDesc("sealmq_outbox_database_up", "1 if the outbox could be read.", nil, nil)
	waitingDesc    = prometheus.NewDesc("sealmq_outbox_waiting_rows", "Unsent rows that are not held.", nil, nil)
	heldDesc       = prometheus.NewDesc("sealmq_outbox_held_rows", "Rows that a person must retry or drop.", nil, nil)
	oldestDesc     = prometheus.NewDesc("sealmq_outbox_oldest_row_seconds", "Age of the oldest unsent row.", nil, nil)
	unacceptedDesc = prometheus.NewDesc("sealmq_outbox_unaccepted",
		"1 if a person must accept a loss or another cluster.", nil, nil)
)

// statusCollector reports the backlog, which is the same at every replica.
type statusCollector struct {
	db *Database

	mu     sync.Mutex
	readAt time.Time
	status Status
	err    error
}

func (c *statusCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{databaseUpDesc, waitingDesc, heldDesc, oldestDesc, unacceptedDesc} {
		to <- d
	}
}

func (c *statusCollector) Collect(to chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) > statusFresh {
		ctx, stop := context.WithTimeout(context.Background(), statusTimeout)
		defer stop()
		c.err = c.db.transact(ctx, func(tx transaction) (err error) {
			c.status, _, err = tx.readBacklog()
			return err
		})
		c.readAt = time.Now()
	}
	report := func(d *prometheus.Desc, value float64) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
	if c.err != nil {
		report(databaseUpDesc, 0)
		return
	}
	s, unaccepted := &c.status, 0.0
	if !s.Loss.Until.IsZero() || len(s.Skipped) > 0 || s.Offered != (Target{}) {
		unaccepted = 1
	}
	report(databaseUpDesc, 1)
	report(waitingDesc, float64(s.Waiting))
	report(heldDesc, float64(s.Held))
	report(oldestDesc, s.Oldest.Seconds())
	report(unacceptedDesc, unaccepted)
}

// Handler serves /livez, /readyz and /metrics. A replica that waits for the lease is ready too.
func (r *Relay) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if trouble := r.trouble.Load(); trouble != nil {
			http.Error(w, *trouble, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(r.metrics.registry, promhttp.HandlerOpts{}))
	return mux
}
