package census

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// After a census, a node rests for censusRest times as long as that took, and for censusEvery at least. So it
	// spends a third of a percent of a processor on them, however many mailboxes it has and however often it is asked.
	censusRest  = 300
	censusEvery = 10 * time.Second
	// censusWait is how long a reader of metrics waits for a census before it gets the last one.
	censusWait = time.Second
	// maxBatchCharge limits the time that one batch of mailboxes counts as work.
	maxBatchCharge = 50 * time.Millisecond
)

type groupCount struct {
	group                        *mailGroup
	at                           time.Time
	troubles                     [16]uint64 // by the number of the bit
	ready, leased, delayed, dead uint64
	behind, heldKeys             uint64
	retained, retainedBytes      uint64
	waitedMillis                 uint64
}

// Run takes a census whenever a reader of metrics asks for one, and rests after each, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case taken := <-s.asked:
			worked := s.countLedGroups(ctx)
			close(taken)
			beat.Sleep(ctx, max(censusEvery, censusRest*worked))
		}
	}
}

// countLedGroups counts the mailboxes and messages of the groups that this node leads, and stores the result for the
// metrics. It returns the time that it worked, without its pauses.
func (s *Service) countLedGroups(ctx context.Context) (worked time.Duration) {
	var all []groupCount
	for _, g := range s.mail {
		if g.MustLead() != nil {
			continue
		}
		count := groupCount{group: g, at: time.Now()}
		took, err := count.scanMailboxes(ctx)
		worked += took
		if err == nil {
			all = append(all, count)
		} else if ctx.Err() == nil && !errors.Is(err, storage.ErrAbsent) {
			s.o.Repeated.Error("cannot scan mailboxes for metrics", "group", g.ID(), "err", err)
		}
	}
	s.last.Store(&all)
	return worked
}

// scanMailboxes adds the group's mailboxes to the counts. It pauses between batches, and returns the time that it
// worked.
func (n *groupCount) scanMailboxes(ctx context.Context) (worked time.Duration, err error) {
	rows, closer, err := n.group.Messages()
	if err != nil {
		return 0, err
	}
	defer closer.Close()
	for from, now := uint64(0), n.group.NowMillis(); ctx.Err() == nil; {
		began, owners := time.Now(), n.group.service.o.NewOwnerCheck()
		count := func(mb *storage.Mailbox, s *storage.MailboxState) error {
			n.retained += s.Features.Retained.Messages
			n.retainedBytes += s.Features.Retained.Bytes
			c, err := n.group.assessForSurvey(rows, mb, s, now, owners)
			n.addMailbox(&c)
			return err
		}
		from, err = rows.Surveyed(from, surveyPart/8, count)
		took := min(time.Since(began), maxBatchCharge) // a disk that hung once must not silence alerts for hours
		worked += took
		if err != nil || from == 0 {
			return worked, err
		}
		beat.Sleep(ctx, 3*took) // messages come first
	}
	return worked, ctx.Err()
}

// addMailbox adds the messages and troubles of one mailbox to the counts.
func (n *groupCount) addMailbox(c *wire.MailboxCondition) {
	n.ready += c.Ready
	n.leased += c.Leased
	n.delayed += c.Delayed
	n.dead += c.Dead
	order := c.Ordering()
	n.behind += order.Behind
	n.heldKeys += order.HeldKeys
	n.waitedMillis = max(n.waitedMillis, c.WaitedMillis)
	for bit := range n.troubles {
		n.troubles[bit] += uint64(c.Troubles >> bit & 1)
	}
}

// describeGroupMetric returns the description of a metric that the census reports for each group.
func describeGroupMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("sealmq_"+name, help+" Reported only by the "+
		"group's leader.", append(labels, "group"), nil)
}

var (
	mailboxesMetric = describeGroupMetric("mailboxes",
		"Unhealthy mailboxes by kind of problem. A mailbox can have several problems.", "trouble")
	messagesMetric = describeGroupMetric("messages", "Live messages by state.", "state")
	oldestMetric   = describeGroupMetric("oldest_message_age_seconds",
		"Time for which the oldest unacknowledged message has been waiting.")
	heldKeysMetric      = describeGroupMetric("held_keys", "Ordering keys whose messages wait for a dead letter.")
	retainedMetric      = describeGroupMetric("retained_messages", "Acknowledged messages that mailboxes retain.")
	retainedBytesMetric = describeGroupMetric("retained_bytes", "Total size of the retained messages.")
	censusAgeMetric     = describeGroupMetric("census_age_seconds",
		"Time since mailboxes and messages were last counted.")
)

func (s *Service) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		mailboxesMetric, messagesMetric, oldestMetric, retainedMetric, retainedBytesMetric, censusAgeMetric,
		heldKeysMetric,
	} {
		to <- d
	}
}

func (s *Service) Collect(to chan<- prometheus.Metric) {
	taken := make(chan struct{})
	select {
	case s.asked <- taken:
		select {
		case <-taken:
		case <-time.After(censusWait):
		}
	default:
	}
	last := s.last.Load()
	if last == nil {
		return
	}
	for _, n := range *last {
		if n.group.MustLead() != nil {
			continue
		}
		gauge := func(d *prometheus.Desc, value float64, labels ...string) {
			labels = append(labels, strconv.Itoa(int(n.group.ID())))
			to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
		}
		for bit, name := range wire.KnownTroubles.Names() {
			gauge(mailboxesMetric, float64(n.troubles[bit]), name)
		}
		gauge(messagesMetric, float64(n.ready), "ready")
		gauge(messagesMetric, float64(n.leased), "leased")
		gauge(messagesMetric, float64(n.delayed), "delayed")
		gauge(messagesMetric, float64(n.dead), "dead")
		gauge(messagesMetric, float64(n.behind), "behind")
		gauge(heldKeysMetric, float64(n.heldKeys))
		gauge(retainedMetric, float64(n.retained))
		gauge(retainedBytesMetric, float64(n.retainedBytes))
		gauge(oldestMetric, float64(n.waitedMillis)/1000)
		gauge(censusAgeMetric, time.Since(n.at).Seconds())
	}
}
