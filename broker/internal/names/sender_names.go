package names

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// After a scan, a node rests for scanRest times as long as the scan took. So it spends a third of a percent of a
// processor on scans, however often it is asked.
const scanRest = 300

// senderCounter counts the services whose signed names are missing or expire soon, in a cluster that enforces them. The
// troubles of mailboxes do not cover a service that only sends.
type senderCounter struct {
	service *Service

	mu   sync.Mutex
	last wire.SenderNames
	next time.Time // The node does not scan again before then.
}

// countOrRepeat returns the services whose signed names are missing or expire soon. It scans again only after a rest,
// and otherwise returns the last result.
func (n *senderCounter) countOrRepeat() wire.SenderNames {
	n.mu.Lock()
	defer n.mu.Unlock()
	began := time.Now()
	if began.Before(n.next) {
		return n.last
	}
	found, err := n.scanServices()
	if err == nil {
		n.last = found
	} else {
		n.service.repeated.Warn("cannot check the signed names of services", "err", err)
	}
	n.next = time.Now().Add(scanRest * min(time.Since(began), time.Second))
	return n.last
}

// scanServices checks the signed name of each service that can connect, and counts those that are missing or expire
// soon. It counts nothing unless signed names are enforced.
func (n *senderCounter) scanServices() (found wire.SenderNames, err error) {
	check := n.service.NewCheck()
	if !check.enforced {
		return found, nil
	}
	lasting := n.listServices(check.now)
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(lasting))) {
		all, err := check.readValidStatements(name)
		if err != nil {
			return found, err
		}
		var keys [][32]byte // Only the service knows which of them it uses.
		for _, s := range all {
			keys = append(keys, s.Key)
		}
		switch signed := org.Judge(all, name, keys, check.now).Signed; {
		case signed == nil:
			found.Unsigned = wire.ServiceCount{Count: found.Unsigned.Count + 1, First: name}
		case lasting[name] && signed.EndsSoon(check.now):
			found.Ending = wire.ServiceCount{Count: found.Ending.Count + 1, First: name}
		}
	}
	return found, nil
}

// listServices returns the services that can connect, and whether each has a certificate that is not temporary.
func (n *senderCounter) listServices(now time.Time) (lasting map[string]bool) {
	lasting, grants := map[string]bool{}, n.service.control.Grants()
	for _, c := range n.service.Certificates.listStored() {
		_, blocked := grants.BlockOf(machine.Caller{Principal: c.Principal, IssuedMillis: c.IssuedMillis})
		usable := !blocked && c.Kept != wire.KeptRetired && c.UntilMillis > now.UnixMilli()
		if usable && !c.node && machine.IsService(c.Principal) {
			lasting[c.Principal] = lasting[c.Principal] || !c.isTemporary()
		}
	}
	return lasting
}

var servicesMetric = prometheus.NewDesc("sealmq_services",
	"Services whose signed name is missing or expires soon.", []string{"trouble"}, nil)

func (n *senderCounter) Describe(to chan<- *prometheus.Desc) { to <- servicesMetric }

func (n *senderCounter) Collect(to chan<- prometheus.Metric) {
	found := n.countOrRepeat()
	for trouble, c := range map[string]wire.ServiceCount{"unsigned": found.Unsigned, "signature_ending": found.Ending} {
		to <- prometheus.MustNewConstMetric(servicesMetric, prometheus.GaugeValue, float64(c.Count), trouble)
	}
}
