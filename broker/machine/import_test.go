package machine

import (
	"fmt"
	"testing"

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
		if found, err = h.m.reader.Peek(row.Number, after, 2, storage.Retention{}); err == nil && len(found) == 0 {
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

// importOf returns an import of the items of a send, which had the numbers from first on at the source.
func (b *limitBox) importOf(from *Send, first uint64) *Import {
	c := &Import{Principal: "ada", Mailbox: boxID(1), Source: [16]byte{1}}
	for i, sent := range from.Items {
		c.Items = append(c.Items, ImportItem{
			Seq: first + uint64(i), NotAfterMinutes: sent.NotAfterMinutes, Link: sent.Link,
			Record: make([]byte, testPieceBytes),
		})
	}
	return c
}

func TestImportDropsNothing(t *testing.T) {
	for _, limit := range []storage.Setting{{Number: SettingMaxMessages, Value: 10}, roomFor(10)} {
		b := newPiecesBox(t, limit, dropOldest)
		all := b.importOf(b.send(21, 1, 60), 1)
		b.leaves(all, CodeFull, 0)
		b.holds(10, 0)
		b.set(storage.Setting{Number: limit.Number})
		b.leaves(all, CodeOK, 0)
		b.holds(21, 0)
	}
}

func TestImportLeavesIdleUploadsAlone(t *testing.T) {
	b := newPiecesBox(t, roomFor(4))
	b.leaves(b.importOf(b.send(1, 1, 60), 1), CodeOK, 0)
	b.leaves(b.upload(1, "abc", 0), CodeOK, 3)
	b.log.now += 10 * minuteMillis
	b.leaves(b.importOf(b.send(1, 1, 60), 2), CodeFull, 3)
}

func TestImportKeepsTheTTL(t *testing.T) {
	b := newPiecesBox(t, storage.Setting{Number: SettingLife, Value: 60 * minuteMillis})
	b.leaves(b.importOf(b.send(1, 1, 100*24*60), 1), CodeOK, 0)
	b.log.now += 99 * dayMillis
	b.run(&Tick{})
	b.holds(1, 0)
	b.log.now += 2 * dayMillis
	b.run(&Tick{})
	b.holds(0, 0)
}

func TestImportStoresNoMessageWithoutItsPieces(t *testing.T) {
	b := newPiecesBox(t)
	first := b.importOf(b.upload(1, "ab", 0), 1)
	b.log.now += 120 * minuteMillis // the upload has expired at the source
	b.leaves(first, CodeOK, 2)
	b.leaves(first, CodeOK, 2)
	b.log.now += 2 * dayMillis
	b.leaves(&Tick{}, CodeOK, 0)

	second := b.importOf(b.upload(1, "abc.", 2), 3)
	b.leaves(second, CodePrecondition, 0)
	b.holds(0, 0)
	b.leaves(b.importOf(b.upload(1, "abc", 0), 1), CodeOK, 3)
	b.leaves(second, CodeOK, 3)
	b.holds(1, 0)
	b.leaves(second, CodeOK, 3)
	b.leaves(b.importOf(b.upload(1, "abc.", 0), 1), CodeOK, 3) // a request that is repeated starts no upload
	b.holds(1, 0)
}

func TestImportedDeadLetterStaysPassed(t *testing.T) {
	for level, ready := range map[uint8]uint64{levelAdmission - 1: 0, levelAdmission: 1} {
		b := newPiecesBoxAt(t, level)
		c := b.importOf(b.send(4, 1, 60), 1)
		for i := range c.Items {
			c.Items[i].Rules = &storage.Rules{Ordered: true, Key: [8]byte{1}}
		}
		c.Items[0].Dead, c.Items[2].Dead = storage.DeadExpired|ImportPassed, storage.DeadExpired|ImportPassed
		c.Items[3].Dead = ImportPassed // The flag means nothing for a message that is not dead.
		b.answers(c, CodeOK, ready, 0)
		b.consume(1)
		b.answers(c, CodeOK, ready, 0)
	}
}
