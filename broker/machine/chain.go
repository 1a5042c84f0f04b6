package machine

import (
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// chainBounds are the maximum number of events in a chain, and the days for which it keeps them.
type chainBounds struct {
	events uint64
	days   int
}

// eventChain is a hash chain of events in a group's rows: the audit log of the control group, or the access records of
// a mail group.
type eventChain struct {
	*transaction
	bounds    chainBounds
	head      storage.AuditHead
	headDirty bool // the head, since the last write
}

func (l *eventChain) open(t *transaction, bounds chainBounds) (err error) {
	l.transaction = t
	l.bounds = bounds
	l.head, err = t.reader.AuditHead()
	return err
}

func (l *eventChain) writeHead() {
	if l.headDirty {
		l.headDirty = false
		l.batch.PutAuditHead(&l.head)
	}
}

func (l *eventChain) appendEvent(act audit.Act, timeMillis int64) {
	l.head.Last++
	event := (&audit.Event{Number: l.head.Last, TimeMillis: timeMillis, Previous: l.head.Hash, Act: act}).Append(nil)
	l.head.Hash = audit.Hash(event)
	l.headDirty = true
	l.batch.PutAuditEvent(l.head.Last, event)
	if l.head.Last > l.bounds.events {
		l.dropEvents(l.head.Last - l.bounds.events)
	}
}

func (l *eventChain) dropEvents(through uint64) {
	if l.head.Dropped < through {
		l.batch.DeleteAuditEvents(l.head.Dropped+1, through)
		l.head.Dropped = through
	}
}

// endDay deletes the events of the oldest day if a new day has begun since from. It counts changes of the day and not
// days, so that a clock that leaps ahead does not empty the chain.
func (l *eventChain) endDay(from int64) {
	if l.head.Last == 0 || from/dayMillis == l.now/dayMillis {
		return
	}
	l.head.Days = append(l.head.Days, l.head.Last)
	l.headDirty = true
	if len(l.head.Days) > l.bounds.days {
		l.dropEvents(l.head.Days[0])
		l.head.Days = l.head.Days[1:]
	}
}
