package machine

import (
	"fmt"

	"github.com/sealmq/sealmq/storage"
)

// imported reads the directive "import" of a history.
func (a args) imported(by string) command {
	c := &Import{Principal: by, Mailbox: a.box(), Source: textID('o', a.str("source", "")), After: a.num("after", 0),
		Sessions: []SessionItem{{textID('s', "s"), 1, []byte("header of s")}}}
	item := ImportItem{Epoch: 1, NotAfterMinutes: a.minutes("life", "2h"), Attempts: uint32(a.num("attempts", 0)),
		Dead: storage.DeadReason(a.num("dead", 0)), Record: make([]byte, 100)}
	if a.td.HasArg("delay") {
		item.DueMillis = a.h.log.now + a.millis("delay", "")
	}
	for _, r := range a.ranges("n") {
		for i := range uint64(r.Count) {
			item.Seq = r.First + i
			c.Items = append(c.Items, item)
		}
	}
	return c
}

// peek lists a mailbox, two messages at a time.
func (h *history) peek(a args) (out string) {
	written(h.t, h.m)
	row, err := h.m.Lookup(a.box())
	for after := uint64(0); err == nil; {
		var found []storage.Peeked
		if found, err = h.m.reader.Peek(row.Number, after, 2); err == nil && len(found) == 0 {
			return out
		}
		for _, p := range found {
			after = p.Seq
			out += fmt.Sprintf("%d: attempts %d, delayed %v, dead %v, ends in %s\n", p.Seq, p.Attempts,
				p.DueMillis != 0, p.Dead != 0, h.relative(int64(p.NotAfterMinutes)*minuteMillis))
		}
	}
	return err.Error()
}
