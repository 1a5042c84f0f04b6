package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestScrapeLeavesOutAMetricThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, disk := &timelyRegistry{Registry: prometheus.NewRegistry()}, make(chan float64)
		defer registry.close()
		registry.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "in_memory"}, func() float64 { return 7 }),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "on_disk"}, func() float64 { return <-disk }))
		scrape := func(metrics int, takes time.Duration) {
			t.Helper()
			began := time.Now()
			all, err := registry.Gather()
			took := time.Since(began)
			if err != nil || len(all) != metrics || all[0].Metric[0].Gauge.GetValue() != 7 || took != takes {
				t.Errorf("after %v, the scrape has %v, %v", took, all, err)
			}
		}
		scrape(1, collectTimeout)
		scrape(1, 0)
		close(disk)
		synctest.Wait()
		scrape(2, 0)
	})
}
