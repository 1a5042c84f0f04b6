package machine

import "github.com/sealmq/sealmq/storage"

// Traffic counts what has happened to messages. It is not replicated, and no rule depends on it. A machine counts only
// while it computes outcomes, which the leader does. Followers and replays of the log therefore count nothing again.
type Traffic struct{ Sent, Acked, Failed uint64 }

// Add adds other to t.
func (t *Traffic) Add(other Traffic) {
	t.Sent += other.Sent
	t.Acked += other.Acked
	t.Failed += other.Failed
}

// pendingTraffic is the traffic of a mailbox since the last write.
type pendingTraffic struct{ sent, acked, failed uint32 }

func (mb *mailbox) countSent(rows mailboxRows) {
	if rows.wantOutcomes {
		mb.traffic.sent++
	}
}

func (mb *mailbox) countAcked(rows mailboxRows, span *storage.Span) {
	if rows.wantOutcomes {
		mb.traffic.acked += uint32(span.Last-span.First) + 1
	}
}

func (mb *mailbox) countFailed(rows mailboxRows, span *storage.Span, how settlement) {
	if rows.wantOutcomes && (how.failed || how.final || how.badSeal) {
		mb.traffic.failed += uint32(span.Last-span.First) + 1
	}
}

// OnTraffic has report called with the traffic of each mailbox whenever its changes are written. It must be called
// before the first Apply. report must not block or call the machine.
func (m *Mail) OnTraffic(report func(*storage.Mailbox, Traffic)) { m.onTraffic = report }

// reportTraffic passes a mailbox's counts of sent, acked and failed messages to the traffic callback, and resets them.
func (m *Mail) reportTraffic(mb *mailbox) {
	if t := mb.traffic; t != (pendingTraffic{}) && m.onTraffic != nil {
		m.onTraffic(mb.row, Traffic{uint64(t.sent), uint64(t.acked), uint64(t.failed)})
	}
	mb.traffic = pendingTraffic{}
}
