package outbox

import (
	"math"
	"time"
)

// An inbox key contains the sender's name. A row that a former service has sent thus takes effect a second time if the
// present service repeats it. Only a person may cause that, and learns how many rows it concerns.

// formerServices is the key under which history.Left has the time until which former services have sent. It is no
// incarnation.
const formerServices = math.MaxUint64

// findFormerEnd returns the newest sent_at of a former service's row, or zero.
func (h *history) findFormerEnd() time.Time { return h.Left[formerServices] }

func (h *history) setLeft(key uint64, at time.Time) {
	if h.Left == nil {
		h.Left = map[uint64]time.Time{}
	}
	h.Left[key] = at
}

// markKeptRowsAsFormer notes that all kept rows are those of a former service.
func (t transaction) markKeptRowsAsFormer(h *history) error {
	var newest *time.Time
	err := t.queryRow(`SELECT max(sent_at) FROM {schema}.outbox_sent`).Scan(&newest)
	if newest != nil {
		h.setLeft(formerServices, *newest)
	}
	return err
}

// keptRows describes some kept rows that can be sent again.
type keptRows struct {
	count int64
	sent  Period // zero if there is no row
}

// countKeptRows counts the rows that were sent in a period, for one destination unless that is empty.
func (t transaction) countKeptRows(in Period, destination string) (rows keptRows, err error) {
	if in.Until.IsZero() {
		return rows, nil
	}
	err = t.queryRow(`SELECT count(*), coalesce(min(sent_at), $4), coalesce(max(sent_at), $4) FROM {schema}.outbox_sent
		WHERE sent_at BETWEEN $1 AND $2 AND NOT expired AND ($3 = '' OR $3 IN (destination, topic))`,
		in.From, in.Until, destination, time.Time{}).Scan(&rows.count, &rows.sent.From, &rows.sent.Until)
	return rows, err
}

// countLackingRows counts the kept rows of former services that a restored backup may lack.
func (t transaction) countLackingRows(h *history) (keptRows, error) {
	return t.countKeptRows(Period{h.Loss.From, earlier(h.Loss.Until, h.findFormerEnd())}, "")
}

// countTwice counts the rows that can take effect twice if the offered target is accepted, and gets the rows that were
// sent since a time. If only the service changes, a zero time selects none of these, and otherwise all.
func (t transaction) countTwice(h *history, since time.Time) (twice int64, err error) {
	repeated := Period{since, h.findFormerEnd()}
	if h.Offered.Service != h.Target.Service {
		repeated.Until = endOfTime
		// These rows wait, but the former service may have sent them already.
		err := t.queryRow(`SELECT count(*) FROM {schema}.outbox WHERE owner IS NOT NULL AND untitled_since IS NULL
			OR (destination, id) IN (SELECT destination, unnest(ids) FROM {schema}.outbox_attempts)`).Scan(&twice)
		if err != nil {
			return 0, err
		}
	}
	if since.IsZero() && h.Target.HasClusterOf(h.Offered) {
		return twice, nil
	}
	kept, err := t.countKeptRows(repeated, "")
	return twice + kept.count, err
}

// endOfTime is later than every sent_at.
var endOfTime = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
