package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/storage"
)

const (
	// A scan is followed by a rest of scanRest times its duration, so scans take a quarter of a percent of a core.
	scanRest = 400
	// scanPart is the number of mailboxes that a scan reads at once. A part counts for at most maxPartTime, so that a
	// disk that has hung once does not cause hours of rest.
	scanPart    = 1024
	maxPartTime = 20 * time.Millisecond
	// rescanAfter is the age at which the scan of a group without traffic is repeated.
	rescanAfter = 10 * time.Minute
)

// backlogScan is the result of reading all occupied mailboxes of a group.
type backlogScan struct {
	messages, dead, bytes uint64
	largest               ranking
	at                    time.Time
	took                  time.Duration
}

// countBacklog counts the messages that are yet to be handled.
func countBacklog(s *storage.MailboxState) uint64 {
	return s.Ready() + s.Leased + s.Delayed + s.Parked.Behind
}

// scanBacklog reads all occupied mailboxes of a group, with rests in between. It returns the totals, and the mailboxes
// with the largest backlogs.
func scanBacklog(ctx context.Context, rows storage.Reader) (_ *backlogScan, err error) {
	scan := &backlogScan{at: time.Now()}
	add := func(mb *storage.Mailbox, s *storage.MailboxState) error {
		scan.messages += countBacklog(s)
		scan.dead += s.Dead
		scan.largest.add(mb.Number, countBacklog(s)+s.Dead)
		return nil
	}
	for from, pace := uint64(0), background.NewPace(2); ctx.Err() == nil; pace.Rest(ctx) {
		from, err = rows.Occupied(from, scanPart, add)
		scan.took += min(pace.Elapsed(), maxPartTime)
		if err != nil || from == 0 {
			return scan, err
		}
	}
	return nil, ctx.Err()
}

// readBacklog returns the state of a mailbox, and how long its oldest message has waited.
func readBacklog(rows storage.Reader, mailbox uint64, nowMillis int64) (storage.MailboxState, time.Duration, error) {
	s, err := rows.MailboxState(mailbox)
	if err != nil {
		return s, 0, err
	}
	front, err := rows.Front(mailbox, &s)
	if front.Oldest.Seq == 0 {
		return s, 0, err
	}
	return s, time.Duration(max(nowMillis-front.Oldest.SinceMillis, 0)) * time.Millisecond, err
}

// ranking keeps the mailboxes with the highest scores. It has one more than can be recorded, to show an excess.
type ranking []ranked

type ranked struct{ mailbox, score uint64 }

// compareRanks orders by descending score, and then by mailbox number.
func compareRanks(a, b ranked) int {
	return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.mailbox, b.mailbox))
}

// add inserts a mailbox in order. It ignores a score of 0, and drops the lowest entry if the ranking is full.
func (r *ranking) add(mailbox, score uint64) {
	item := ranked{mailbox, score}
	if score == 0 || len(*r) > maxRecorded && compareRanks(item, (*r)[maxRecorded]) > 0 {
		return
	}
	i, _ := slices.BinarySearchFunc(*r, item, compareRanks)
	*r = slices.Insert((*r)[:min(len(*r), maxRecorded)], i, item)
}

// interleave lists the mailboxes of rankings, the highest ranks first.
func interleave(rankings ...ranking) (mailboxes []uint64) {
	for rank := range maxRecorded + 1 {
		for _, r := range rankings {
			if rank < len(r) {
				mailboxes = append(mailboxes, r[rank].mailbox)
			}
		}
	}
	return mailboxes
}
