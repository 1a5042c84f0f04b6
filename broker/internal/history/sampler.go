package history

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// maxRecorded limits the mailboxes that a node records in one minute. The groups that it leads share them equally.
const maxRecorded = 200

// sampler records traffic and backlog. It records nothing of a group whose rows it cannot read.
type sampler struct {
	node      Node
	store     *store
	groups    []*groupSampler
	delivered uint64 // at the last sample
}

type groupSampler struct {
	Group
	tally    tally
	scan     *backlogScan // nil unless this node led the group at the last step
	outdated bool         // there was traffic since the scan
	omitted  bool         // a minute has left out mailboxes whose backlog the scan may lack
	active   bool         // this node has led the group in this minute
	ledSteps uint64       // in this minute
	recorded []uint64     // the mailboxes of the last minute
}

// sampleStep records the step that began at start and has just ended.
func (s *sampler) sampleStep(ctx context.Context, start int64) {
	p := s.takeCounts()
	var scans time.Duration
	for _, g := range s.groups {
		if g.scan != nil {
			scans += g.scan.took
		}
	}
	for _, g := range s.groups {
		ledBefore := g.scan != nil
		if g.MustLead() != nil {
			g.scan = nil
		} else if backlog, err := g.measureBacklog(ctx, scanRest*scans); err == nil {
			if ledBefore { // Otherwise, a part of the step's traffic may be lost with the previous leader.
				backlog.LedMillis = stepMillis
				g.ledSteps++
			}
			p.Backlogs = append(p.Backlogs, backlog)
			g.active = true
		}
	}
	s.store.putSample(record{recordKey{kind: kindStep, millis: start}, encodeStep(p)})
	if (start+stepMillis)%minuteMillis == 0 {
		s.sampleMailboxes(start, false)
	}
}

// sampleRest records the traffic of the unfinished step and minute.
func (s *sampler) sampleRest(now int64) {
	for _, g := range s.groups {
		g.WriteOut() // The node has handed its groups over, perhaps before any step saw it lead them.
	}
	key := recordKey{kind: kindStep, rest: true, millis: now - now%stepMillis}
	s.store.putSample(record{key, encodeStep(s.takeCounts())})
	s.sampleMailboxes(now, true)
}

// takeCounts returns the traffic since the last call.
func (s *sampler) takeCounts() *wire.HistoryPoint {
	var sum machine.Traffic
	for _, g := range s.groups {
		if g.scan != nil || g.MustLead() == nil {
			g.WriteOut() // A group reports traffic when it writes. The node handles a failure.
		}
		if t := g.tally.takeTotal(); t != (machine.Traffic{}) {
			sum.Add(t)
			g.outdated = true
			g.active = true
		}
	}
	before := s.delivered
	s.delivered = s.node.Deliveries()
	return &wire.HistoryPoint{
		Sent: sum.Sent, Delivered: s.delivered - before, Acked: sum.Acked, Failed: sum.Failed,
		DiskPercent: s.node.DiskPercent(),
	}
}

// discardCounts drops the traffic that was counted since the last sample, without recording it.
func (s *sampler) discardCounts() {
	s.takeCounts()
	for _, g := range s.groups {
		g.tally.takeMailboxes(nil)
		g.ledSteps = 0
	}
}

// measureBacklog returns the group's present size, and the counts of a scan that is repeated after a rest.
func (g *groupSampler) measureBacklog(ctx context.Context, rest time.Duration) (b wire.GroupBacklog, err error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return b, err
	}
	defer closer.Close()
	state, err := rows.Group()
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return b, err
	}
	if g.scan != nil && !g.outdated && g.scan.bytes == state.Bytes {
		rest = max(rest, rescanAfter)
	}
	if g.scan == nil || time.Since(g.scan.at) >= rest {
		scan, err := scanBacklog(ctx, rows)
		if err != nil {
			return b, err
		}
		scan.bytes = state.Bytes
		g.scan = scan
		g.outdated = false
		g.omitted = false
	}
	return wire.GroupBacklog{Group: g.ID(), Messages: g.scan.messages, Dead: g.scan.dead, Bytes: state.Bytes}, nil
}

// sampleMailboxes records the minute that contains a time.
func (s *sampler) sampleMailboxes(millis int64, rest bool) {
	active := slices.DeleteFunc(slices.Clone(s.groups), func(g *groupSampler) bool { return !g.active })
	for _, g := range active {
		m, err := g.readMinute(maxRecorded / len(active))
		if err == nil {
			s.store.putSample(record{recordKey{kindMailboxes, rest, g.ID(), millis - millis%minuteMillis}, m.encode()})
		}
		g.omitted = g.outdated && (err != nil || !m.complete)
		g.active = false
		g.ledSteps = 0
	}
}

// readMinute samples up to limit mailboxes, in turns those with the largest backlog and those with the most traffic.
func (g *groupSampler) readMinute(limit int) (*minute, error) {
	var largest, busiest ranking
	if g.scan != nil {
		largest = g.scan.largest
	}
	traffic := g.tally.takeMailboxes(append(interleave(largest), g.recorded...))
	for number, t := range traffic {
		busiest.add(number, t.Sent+t.Acked+t.Failed)
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	m := &minute{ledSteps: g.ledSteps, complete: !g.omitted && max(len(largest), len(busiest)) <= maxRecorded}
	// The scan may be older than the backlog of a mailbox that was busy in the last minute.
	candidates := append(interleave(largest, busiest), g.recorded...)
	g.recorded = nil
	for _, number := range candidates {
		t, counted := traffic[number]
		if slices.Contains(g.recorded, number) || !counted && len(traffic) >= maxTallied {
			continue
		}
		if len(g.recorded) == limit {
			m.complete = false
			break
		}
		mb, err := rows.Mailbox(number)
		if errors.Is(err, storage.ErrNotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		state, age, err := readBacklog(rows, number, g.NowMillis())
		if err != nil {
			return nil, err
		}
		if backlog := countBacklog(&state); backlog+state.Dead > 0 || t != (machine.Traffic{}) {
			size := state.Bytes - min(state.Bytes, state.Features.Retained.Bytes)
			m.add(mb.ID, mailboxSample{t, backlog, state.Dead, size, uint64(age.Seconds()), number})
			g.recorded = append(g.recorded, number)
		}
	}
	return m, nil
}
