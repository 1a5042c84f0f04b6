package broker

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/sealmq/sealmq/broker/internal/background"
)

// collectTimeout is half of the time after which Prometheus gives up a scrape by default.
const collectTimeout = 5 * time.Second

// timelyRegistry leaves the metrics of a late collector out of a scrape. Some collectors read the disk, and the other
// metrics matter most while that disk hangs.
type timelyRegistry struct {
	*prometheus.Registry

	mu         sync.Mutex
	collectors []timelyCollector
}

func (r *timelyRegistry) Register(c prometheus.Collector) error {
	read := func() []prometheus.Metric { return collectAll(c) }
	timely := timelyCollector{c, background.NewReading(collectTimeout, read)}
	r.mu.Lock()
	r.collectors = append(r.collectors, timely)
	r.mu.Unlock()
	return r.Registry.Register(timely)
}

func (r *timelyRegistry) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// close waits for late collectors, which must not read stores that are closed.
func (r *timelyRegistry) close() {
	r.mu.Lock()
	all := r.collectors
	r.mu.Unlock()
	for _, c := range all {
		c.reading.Close()
	}
}

type timelyCollector struct {
	prometheus.Collector
	reading *background.Reading[[]prometheus.Metric]
}

func (c timelyCollector) Collect(to chan<- prometheus.Metric) {
	if all, fresh := c.reading.Get(); fresh {
		for _, metric := range all {
			to <- metric
		}
	}
}

// collectAll returns the present values of a collector's metrics.
func collectAll(c prometheus.Collector) (all []prometheus.Metric) {
	metrics := make(chan prometheus.Metric)
	go func() {
		defer close(metrics)
		c.Collect(metrics)
	}()
	for metric := range metrics {
		value := &readMetric{Metric: metric}
		value.err = metric.Write(&value.read)
		all = append(all, value)
	}
	return all
}

// readMetric has the value of a metric. A gauge with a function would call that function only when it is written.
type readMetric struct {
	prometheus.Metric
	read dto.Metric
	err  error
}

func (m *readMetric) Write(to *dto.Metric) error {
	from := &m.read
	*to = dto.Metric{
		Label: from.Label, Gauge: from.Gauge, Counter: from.Counter, Histogram: from.Histogram,
		Summary: from.Summary, Untyped: from.Untyped,
	}
	return m.err
}
