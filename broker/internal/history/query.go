package history

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// ReadCluster returns this node's part of the cluster's history. The caller has checked the request's times.
func (s *Service) ReadCluster(m *wire.HistoryGet) *wire.HistoryReply {
	reply := &wire.HistoryReply{Groups: uint16(len(s.o.Groups))}
	all := points{}
	var step wire.HistoryPoint
	for _, r := range s.store.selectRecords(func(k recordKey) bool {
		return k.kind != kindMailboxes && k.millis < m.UntilMillis && (k.millis >= m.FromMillis || k.kind == kindPeriod)
	}) {
		switch r.kind {
		case kindStep:
			if r.millis+stepMillis <= m.UntilMillis {
				decodeStep(r.data, &step)
				all.merge(m, r.millis, &step)
			}
		case kindEvent:
			e := decodeEvent(r)
			e.Node = cmp.Or(e.Node, s.o.Name)
			reply.Events = append(reply.Events, e)
		case kindPeriod:
			if p := decodePeriod(r); p.UntilMillis > m.FromMillis {
				reply.Periods = append(reply.Periods, p)
			}
		}
	}
	reply.Points = all.sorted()
	return reply
}

// ReadMailbox is [Service.ReadCluster] for a mailbox of a group. The reply has only points.
func (s *Service) ReadMailbox(m *wire.HistoryGet, group uint16, mb *storage.Mailbox) *wire.HistoryReply {
	all := points{}
	for _, r := range s.store.selectRecords(func(k recordKey) bool {
		return k.kind == kindMailboxes && k.group == group && k.millis >= m.FromMillis &&
			k.millis+minuteMillis <= m.UntilMillis
	}) {
		recorded := decodeMinute(r.data)
		if found, known := recorded.find(mb.ID, mb.Number); known {
			all.merge(m, r.millis, &wire.HistoryPoint{
				Sent: found.Sent, Acked: found.Acked, Failed: found.Failed,
				Backlogs: []wire.GroupBacklog{{
					Group: group, LedMillis: uint32(recorded.ledSteps * stepMillis), Messages: found.messages,
					Dead: found.dead, Bytes: found.bytes, OldestMillis: 1000 * found.oldestSeconds,
				}},
			})
		}
	}
	return &wire.HistoryReply{Groups: 1, Points: all.sorted()}
}

// points has the points of a reply by their steps.
type points map[uint32]*wire.HistoryPoint

// merge adds a sample of a time to the point of the requested step that contains that time.
func (all points) merge(m *wire.HistoryGet, millis int64, p *wire.HistoryPoint) {
	step := uint32((millis - m.FromMillis) / int64(m.StepMillis))
	if all[step] == nil {
		all[step] = &wire.HistoryPoint{Step: step}
	}
	all[step].Merge(p)
}

// sorted returns the points in the order of their steps.
func (all points) sorted() (list []wire.HistoryPoint) {
	for _, step := range slices.Sorted(maps.Keys(all)) {
		list = append(list, *all[step])
	}
	return list
}
