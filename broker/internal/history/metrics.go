package history

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// collectWithin is how long a scrape waits. A stalled disk must not cost it the node's other metrics.
	collectWithin = 3 * time.Second
	// A search for the selected mailboxes that takes less than quickSearch is repeated at every scrape. A slower one
	// is followed by a rest, of at most maxSearchRest.
	quickSearch   = 10 * time.Millisecond
	maxSearchRest = 5 * time.Minute
)

// describeMailbox returns the description of a metric that has the mailbox's name as a label.
func describeMailbox(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("sealmq_mailbox_"+name, help, append([]string{"mailbox"}, labels...), nil)
}

var (
	messagesMetric = describeMailbox("messages", "Live messages by state. Reported only by the leader.", "state")
	oldestMetric   = describeMailbox("oldest_message_age_seconds",
		"Time for which the oldest unacknowledged message has been waiting. Reported only by the leader.")
	sendsMetric     = describeMailbox("sends_total", "Messages stored while this node was the leader.")
	acksMetric      = describeMailbox("acks_total", "Messages acknowledged while this node was the leader.")
	failuresMetric  = describeMailbox("failures_total", "Deliveries that failed while this node was the leader.")
	truncatedMetric = prometheus.NewDesc("sealmq_mailbox_metrics_truncated",
		"1 if more mailboxes match metrics.mailboxes than metrics.max_mailboxes allows, otherwise 0.", nil, nil)
)

// Metrics reports the mailboxes that an operator has selected. Only a leader reports a backlog, so that it counts once.
// Every replica reports the counters, so that Prometheus has seen their zeros before a failover.
type Metrics struct {
	o       *Options
	scrapes chan chan []prometheus.Metric

	mu     sync.Mutex
	counts map[[16]byte]machine.Traffic // by the mailbox's ID

	// Only run uses these.
	selected   []selectedMailbox
	truncated  bool
	nextSearch time.Time
}

type selectedMailbox struct {
	pattern int // the index of the first pattern that matches
	name    string
	group   int // an index of Options.Groups
}

func newMetrics(o *Options) *Metrics {
	return &Metrics{o: o, scrapes: make(chan chan []prometheus.Metric), counts: map[[16]byte]machine.Traffic{}}
}

// findPattern returns the index of the first pattern that matches a mailbox name, or -1.
func (m *Metrics) findPattern(name string) int {
	return slices.IndexFunc(m.o.Patterns, func(pattern string) bool { return wire.Matches(pattern, name) })
}

// addTraffic adds traffic to the counters of a mailbox that matches a pattern. There is spare room for mailboxes that
// no search has found yet.
func (m *Metrics) addTraffic(mb *storage.Mailbox, t machine.Traffic) {
	if len(m.o.Patterns) == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if sum, known := m.counts[mb.ID]; known || len(m.counts) < 2*m.o.MaxSelected && m.findPattern(mb.Name) >= 0 {
		sum.Add(t)
		m.counts[mb.ID] = sum
	}
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		messagesMetric, oldestMetric, sendsMetric, acksMetric, failuresMetric, truncatedMetric,
	} {
		to <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *Metrics) Collect(to chan<- prometheus.Metric) {
	if len(m.o.Patterns) == 0 {
		return
	}
	result, late := make(chan []prometheus.Metric, 1), time.After(collectWithin)
	select {
	case m.scrapes <- result:
	case <-late:
		return
	}
	select {
	case all := <-result:
		for _, metric := range all {
			to <- metric
		}
	case <-late:
	}
}

// run reads the metrics for one scrape after the other, until ctx ends.
func (m *Metrics) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case result := <-m.scrapes:
			all, err := m.readAll()
			if err != nil && !errors.Is(err, storage.ErrAbsent) {
				m.o.Logger.Warn("cannot read the metrics by mailbox", "err", err)
			}
			result <- all
		}
	}
}

// readAll returns the metrics of all selected mailboxes. It repeats the selection if that is due, and forgets the
// counters of other mailboxes.
func (m *Metrics) readAll() (all []prometheus.Metric, err error) {
	m.mu.Lock()
	unreported := maps.Clone(m.counts)
	m.mu.Unlock()
	held := map[int]storage.Reader{}
	for i, g := range m.o.Groups {
		if rows, closer, err := g.Messages(); err == nil {
			defer closer.Close()
			held[i] = rows
		}
	}
	if time.Now().Before(m.nextSearch) {
		clear(unreported) // The next search may select them.
	} else if err := m.selectMailboxes(held); err != nil {
		return nil, err
	}
	for _, s := range m.selected {
		rows, ok := held[s.group]
		if !ok {
			continue
		}
		mb, err := rows.MailboxByName(s.name)
		if err == nil {
			delete(unreported, mb.ID)
			all, err = m.appendMailbox(all, m.o.Groups[s.group], rows, &mb)
		}
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return nil, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range unreported {
		delete(m.counts, id)
	}
	truncated := float64(flagOf(m.truncated))
	return append(all, prometheus.MustNewConstMetric(truncatedMetric, prometheus.GaugeValue, truncated)), nil
}

// appendMailbox appends a mailbox's counters. If this node leads the group, it also appends the backlog and the age of
// the oldest message.
func (m *Metrics) appendMailbox(all []prometheus.Metric, g Group, rows storage.Reader, mb *storage.Mailbox,
) ([]prometheus.Metric, error) {
	m.mu.Lock()
	t := m.counts[mb.ID]
	m.counts[mb.ID] = t
	m.mu.Unlock()
	for d, n := range map[*prometheus.Desc]uint64{sendsMetric: t.Sent, acksMetric: t.Acked, failuresMetric: t.Failed} {
		all = append(all, prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), mb.Name))
	}
	if g.MustLead() != nil {
		return all, nil
	}
	s, age, err := readBacklog(rows, mb.Number, g.NowMillis())
	if err != nil {
		return all, err
	}
	const gauge = prometheus.GaugeValue
	for state, n := range map[string]uint64{
		"ready": s.Ready(), "leased": s.Leased, "delayed": s.Delayed, "behind": s.Parked.Behind, "dead": s.Dead,
	} {
		all = append(all, prometheus.MustNewConstMetric(messagesMetric, gauge, float64(n), mb.Name, state))
	}
	return append(all, prometheus.MustNewConstMetric(oldestMetric, gauge, age.Seconds(), mb.Name)), nil
}

// selectMailboxes selects by the order of the patterns and then by name, so that replicas select the same mailboxes.
func (m *Metrics) selectMailboxes(held map[int]storage.Reader) (err error) {
	began := time.Now()
	var found []selectedMailbox
	for pattern := 0; pattern < len(m.o.Patterns) && len(found) <= m.o.MaxSelected; pattern++ {
		for group, rows := range held {
			if found, err = m.appendMatches(found, pattern, group, rows); err != nil {
				return err
			}
		}
	}
	slices.SortFunc(found, func(a, b selectedMailbox) int {
		return cmp.Or(cmp.Compare(a.pattern, b.pattern), cmp.Compare(a.name, b.name))
	})
	if len(found) > m.o.MaxSelected && !m.truncated {
		m.o.Logger.Warn("some mailboxes have no metrics; narrow metrics.mailboxes, or raise metrics.max_mailboxes")
	}
	m.truncated = len(found) > m.o.MaxSelected
	m.selected = slices.Clone(found[:min(len(found), m.o.MaxSelected)])
	if took := time.Since(began); took > quickSearch {
		m.nextSearch = began.Add(min(scanRest*took, maxSearchRest))
	}
	return nil
}

// appendMatches appends the first matches of a pattern in a group, up to one more than can be selected.
func (m *Metrics) appendMatches(found []selectedMailbox, pattern, group int, rows storage.Reader,
) ([]selectedMailbox, error) {
	names, err := rows.Names(storage.AllNames())
	if err != nil {
		return nil, err
	}
	prefix, _, _ := strings.Cut(strings.TrimSuffix(m.o.Patterns[pattern], ">"), "*")
	limit := len(found) + m.o.MaxSelected
	for name := names.Seek(prefix); name != "" && strings.HasPrefix(name, prefix); name = names.Next() {
		if m.findPattern(name) == pattern {
			found = append(found, selectedMailbox{pattern, name, group})
		}
		if len(found) > limit {
			break
		}
	}
	return found, names.Close()
}
