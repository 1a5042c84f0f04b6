package sidecar

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/sidecar/route"
	"github.com/sealmq/sealmq/sidecar/sqs"
)

const originRefused = "the sidecar refuses requests from web pages, and this one has an Origin header"

// A dispatcher passes each request to the HTTP API or the SQS API, and counts it.
type dispatcher struct {
	*Sidecar
	rest    http.Handler
	answers *prometheus.CounterVec
	seconds *prometheus.HistogramVec
}

func (s *Sidecar) newDispatcher() (_ http.Handler, err error) {
	d := &dispatcher{
		Sidecar: s,
		answers: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "sealmq_sidecar_requests_total", Help: "Requests by API, route or action, and HTTP status.",
		}, []string{"api", "route", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "sealmq_sidecar_request_seconds", Help: "Duration of requests, including the wait of a long poll.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 9),
		}, []string{"api", "route"}),
	}
	s.registry.MustRegister(d.answers, d.seconds)
	if d.rest, err = s.rest(); err != nil {
		return nil, err
	}
	s.queues, err = s.sqs()
	return d, err
}

func (d *dispatcher) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.requests.RLock()
	defer d.requests.RUnlock()
	api, next, began := "http", d.rest, time.Now()
	if sqs.Recognizes(r) {
		api, next = "sqs", d.queues
	}
	answer := pace(w, r, d.progress())
	defer func() {
		// The APIs name the route in Pattern. It is a constant, and never a part of the request.
		name, status := cmp.Or(r.Pattern, "none"), cmp.Or(answer.status, http.StatusOK)
		d.answers.WithLabelValues(api, name, strconv.Itoa(status)).Inc()
		d.seconds.WithLabelValues(api, name).Observe(time.Since(began).Seconds())
		answer.finish(r)
	}()
	switch {
	case r.Header["Origin"] == nil:
		next.ServeHTTP(answer, r)
	case api == "sqs":
		sqs.Forbid(answer, r, originRefused)
	default:
		(&route.Problem{Status: http.StatusForbidden, Code: "origin_refused", Detail: originRefused,
			Hint: "Call the sidecar from the application's server, and do not forward the header"}).Write(answer)
	}
}

// probe serves [Config.ProbeListen]. That port may be open to the network, so its probes give no reason. No metric
// has a name in it.
func (s *Sidecar) probe(w http.ResponseWriter, r *http.Request) {
	status := http.StatusOK
	switch {
	case r.Header["Origin"] != nil:
		status = http.StatusForbidden
	case r.URL.Path != "/livez" && r.URL.Path != "/readyz" && r.URL.Path != "/metrics":
		status = http.StatusNotFound
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		status = http.StatusMethodNotAllowed
	case r.URL.Path == "/metrics":
		s.metrics.ServeHTTP(w, r)
		return
	case r.URL.Path == "/readyz" && s.backend.Ready() != nil:
		status = http.StatusServiceUnavailable
	}
	w.WriteHeader(status)
}
