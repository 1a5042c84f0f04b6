package push

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/client"
)

// metrics are those of one webhook.
type metrics struct {
	messages *prometheus.CounterVec
	seconds  prometheus.Histogram
	running  prometheus.Gauge
	paused   prometheus.Gauge
}

func newMetrics(registry prometheus.Registerer, webhook string) *metrics {
	const prefix = "sealmq_sidecar_push_"
	m := &metrics{
		messages: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: prefix + "messages_total", Help: "Pushes of messages, by their result.",
		}, []string{"result"}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: prefix + "seconds", Help: "Time from the start of a push to its result.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 10),
		}),
		running: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: prefix + "running", Help: "Pushes that are under way.",
		}),
		paused: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: prefix + "paused", Help: "1 while the webhook is unreachable or its mailbox cannot be used.",
		}),
	}
	for _, v := range []client.Verdict{
		client.VerdictDone, client.VerdictFailed, client.VerdictNotNow, client.VerdictNeverAgain,
		client.VerdictReleased, client.VerdictLost,
	} {
		m.messages.WithLabelValues(string(v)) // a rate needs the zero before the first increase
	}
	prometheus.WrapRegistererWith(prometheus.Labels{"webhook": webhook}, registry).
		MustRegister(m.messages, m.seconds, m.running, m.paused)
	return m
}

func (m *metrics) hooks() client.Hooks {
	return client.Hooks{
		Begin: func(*client.Message) { m.running.Inc() },
		End: func(h client.Handled) {
			m.running.Dec()
			m.messages.WithLabelValues(string(h.Verdict)).Inc()
			m.seconds.Observe(h.Took.Seconds())
		},
	}
}
