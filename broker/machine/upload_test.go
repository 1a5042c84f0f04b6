package machine

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

const testPieceBytes = 1 + 44 + 28

// newPiecesBox returns a mailbox that removes three pieces at a time.
func newPiecesBox(t *testing.T, settings ...storage.Setting) *limitBox {
	return newPiecesBoxAt(t, Level, settings...)
}

func newPiecesBoxAt(t *testing.T, level uint8, settings ...storage.Setting) *limitBox {
	before := piecesAtOnce
	t.Cleanup(func() { piecesAtOnce = before })
	piecesAtOnce = 3
	b := newLimitBox(t)
	b.run(&Raise{level})
	b.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: settings})
	return b
}

// upload returns a command with a piece for each letter of content from an index on. A dot is the message.
func (b *limitBox) upload(id byte, content string, from int) *Send {
	c := b.send(len(content)-from, 1, 30)
	for i := from; i < len(content); i++ {
		it := &c.Items[i-from]
		it.Keyed = content[i] != '.'
		it.Link = &Link{it.Keyed, [16]byte{id}, uint32(i), storage.Hash16(content[:i]), storage.Hash16(content[:i+1])}
	}
	return c
}

// pieces checks that every message and upload has all its pieces, that there are no others, and that all are counted.
func (b *limitBox) pieces() storage.MailboxState {
	b.t.Helper()
	rows := written(b.t, b.m)
	var found, bound, uploadBytes uint64
	err := rows.ParkedFrom(1, 1, math.MaxInt64, func(a *storage.Parked) error {
		n := a.Link.Pieces
		if a.Page.Spans[0].State == storage.SpanPiece {
			if named, err := rows.Piece(1, a.ID); a.ID != [16]byte{} && named.Seq != a.Seq {
				b.t.Fatalf("piece %d is not found by its name: %v", a.Seq, err)
			}
			if found++; a.Address.NotAfterMinutes == storage.Endless {
				return nil
			}
			n, uploadBytes = n-1, uploadBytes+uint64(n)*testPieceBytes
		}
		for i := range n {
			if piece, err := rows.Piece(1, a.Link.Name(i)); piece.Link.Pieces != i+1 {
				b.t.Fatalf("%d lacks piece %d: %v", a.Seq, i, err)
			}
		}
		bound += uint64(a.Link.Pieces)
		return nil
	})
	s, _ := rows.MailboxState(1)
	if err != nil || found != bound || s.Parked.Pieces != found || s.Parked.UploadBytes != uploadBytes ||
		s.Bytes != testPieceBytes*(found+s.Ready()+s.Leased+s.Delayed+s.Dead) {
		b.t.Fatalf("%d pieces, %d bound, %d bytes of uploads, %v: %+v", found, bound, uploadBytes, err, s)
	}
	return s
}

// leaves runs a command, and compares the code of its last item and the pieces that are left.
func (b *limitBox) leaves(c command, code Code, pieces uint64) {
	b.t.Helper()
	o := b.run(c)[0]
	for _, run := range o.Sends {
		o.Code = run.Code
	}
	if s := b.pieces(); o.Code != code || s.Parked.Pieces != pieces {
		b.t.Fatalf("%v and %d pieces, want %v and %d", o.Code, s.Parked.Pieces, code, pieces)
	}
}

func TestPiecesFollowTheirMessage(t *testing.T) {
	b := newPiecesBox(t, storage.Setting{Number: SettingFailures, Value: 1})
	b.leaves(b.upload(1, "abc", 1), CodePrecondition, 0)
	b.leaves(b.upload(1, "abcdefg", 0), CodeOK, 7)
	b.leaves(b.upload(1, "abc", 0), CodeOK, 7)
	b.leaves(b.upload(1, "abX.", 3), CodePrecondition, 7)
	b.leaves(b.upload(1, "abX", 2), CodeFull, 4) // what has changed goes in steps
	b.leaves(b.upload(1, "abXde", 2), CodeOK, 5)
	if o := b.run(b.lease(9))[0]; o.Empty != EmptyNothing {
		t.Fatalf("before the message: %+v", o)
	}
	b.leaves(b.upload(1, "abXd.", 4), CodeOK, 4)
	b.leaves(b.upload(1, "abXdefgh", 0), CodeOK, 12) // its sender dies
	o := b.run(b.lease(9))[0]
	seqs := []SeqRange{{o.Deliveries[0].Seq, 1}}
	b.run(&Nack{Principal: "ada", Mailbox: boxID(1), Lease: o.Lease, Reason: NackReject, Ranges: seqs})
	b.log.now += dayMillis
	b.leaves(&Tick{}, CodeOK, 4)
	b.run(&Move{"ada", boxID(1), MoveReady, seqs})
	b.leaves(&Ack{Principal: "ada", Mailbox: boxID(1), Lease: b.run(b.lease(9))[0].Lease, Ranges: seqs}, CodeOK, 1)
	b.log.now += bucketMinutes * minuteMillis
	if b.leaves(&Tick{}, CodeOK, 0); b.pieces().Ended.Expired != 0 {
		t.Error("pieces count as messages that nobody has read")
	}
}

func TestPiecesAndLimitsAtLevel3(t *testing.T) {
	b := newPiecesBoxAt(t, 3, storage.Setting{Number: SettingMaxMessages, Value: 2},
		storage.Setting{Number: SettingMaxBytes, Value: 10 * testPieceBytes},
		storage.Setting{Number: SettingOverflow, Value: OverflowDropOldest})
	b.leaves(b.upload(1, "abcdefghijk", 0), CodeTooLarge, 10)
	b.leaves(&Cancel{Principal: "eve", Mailbox: boxID(1), IDs: [][16]byte{{1}}}, CodeOK, 10)
	b.leaves(&Cancel{Principal: "ada", Mailbox: boxID(1), IDs: [][16]byte{{1}}}, CodeOK, 6)
	b.leaves(b.upload(1, "abcde.", 0), CodeOK, 7) // the rest makes room
	b.leaves(b.upload(2, "ab.", 0), CodeOK, 7)
	b.run(b.lease(1))
	b.leaves(b.upload(3, "a", 0), CodeOK, 8)
	huge := b.send(1, 1, 30)
	huge.Items[0].Sealed = make([]byte, 3*testPieceBytes)
	b.leaves(huge, CodeFull, 8) // nothing is dropped in vain
	b.leaves(b.upload(3, "ab", 1), CodeOK, 7)
}

func TestImportOfPiecesAtLevel3(t *testing.T) {
	b, seq := newPiecesBoxAt(t, 3, storage.Setting{Number: SettingFailures, Value: 1}), uint64(0)
	imported := func(from *Send, message ImportItem) *Import {
		c := &Import{Principal: "ada", Mailbox: boxID(1), Source: [16]byte{1}}
		for _, sent := range from.Items {
			it := message
			if seq++; sent.Link.Piece {
				it = ImportItem{NotAfterMinutes: storage.Endless}
			}
			it.Seq, it.Link, it.Record = seq, sent.Link, make([]byte, testPieceBytes)
			c.Items = append(c.Items, it)
		}
		return c
	}
	until := minutes(testNow) + 30
	b.leaves(imported(b.upload(1, "ab.", 0), ImportItem{NotAfterMinutes: 1}), CodeExpired, 0)
	b.leaves(imported(b.upload(2, "ab.", 0), ImportItem{NotAfterMinutes: until, Dead: storage.DeadFailures}), CodeOK, 2)
	b.leaves(imported(b.upload(3, "ab.", 1), ImportItem{NotAfterMinutes: until}), CodeOK, 2) // the first is missing
	b.leaves(imported(b.upload(4, "ab", 0), ImportItem{}), CodeOK, 4)
	if s := b.pieces(); s.Dead != 1 || s.Ready() != 1 {
		t.Errorf("%+v", s)
	}
	b.log.now += 15 * dayMillis
	b.leaves(&Tick{}, CodeOK, 0)
}

// Whatever happens to uploads and large messages, no piece is lost or left behind, and a replica that writes seldom has
// the same rows as one that reads everything back.
func TestPiecesAtRandom(t *testing.T) {
	for seed := range uint64(4) {
		settings := []storage.Setting{
			{Number: SettingFailures, Value: 2}, {Number: SettingMaxBytes, Value: seed * 15 * testPieceBytes},
			{Number: SettingOverflow, Value: seed % 2},
		}
		r, b, other := rand.New(rand.NewPCG(seed, 0)), newPiecesBox(t, settings...), newPiecesBox(t, settings...)
		run := func(c command) {
			e := b.log.entry(c)
			b.m.mailboxByID(boxID(1)).parked.uploads = nil // the other replica keeps its list
			before := b.m.Ended().Dropped
			if sends := apply(t, b.m, e)[0][0].Sends; b.m.Ended().Dropped > before &&
				!slices.ContainsFunc(sends, func(r SendRun) bool { return r.Code == CodeOK && !r.Duplicate }) {
				t.Fatalf("random seed %d: entry %d has dropped messages and stored none", seed, e.Index)
			}
			if apply(t, other.m, e); r.IntN(20) > 0 {
				written(t, b.m)
				return
			}
			b.pieces()
			mine, _ := b.m.reader.Digest()
			if its, err := written(t, other.m).Digest(); err != nil || its != mine {
				t.Fatalf("random seed %d: the replicas differ at entry %d: %v", seed, e.Index, err)
			}
		}
		for range 200 {
			b.log.now += r.Int64N(2 * minuteMillis)
			id, lease, all := byte(r.IntN(3)), leaseID(b.leases), []SeqRange{{1, uint32(b.counter + 1)}}
			switch r.IntN(13) {
			default:
				content := "aaaaaaaa"[r.IntN(8):] + "bb"[r.IntN(3):] + "."[r.IntN(2):]
				c := b.upload(id, content, r.IntN(2)*r.IntN(len(content)))
				if last := &c.Items[len(c.Items)-1]; !last.Keyed && id == 0 {
					last.DueMillis = b.log.now + minuteMillis
				}
				run(c)
			case 0:
				run(b.send(2, 1, 20))
			case 1:
				run(b.lease(3))
			case 2:
				run(&Ack{Principal: "ada", Mailbox: boxID(1), Lease: lease, Ranges: all})
			case 3:
				run(&Expire{Mailbox: boxID(1), Ranges: all})
			case 4:
				run(&Move{"ada", boxID(1), MoveTo(1 + id%2), all})
			case 5:
				run(&Cancel{"ada", boxID(1), all, [][16]byte{{id}}})
			case 6:
				run(&Tick{})
			case 7:
				run(&UploadDiscard{"ada", boxID(1), []SeqRange{{1 + r.Uint64N(b.counter+1), 20}}})
			}
		}
		for range 2 {
			b.log.now += 15 * dayMillis
			b.run(&Expire{Mailbox: boxID(1), Ranges: []SeqRange{{1, uint32(b.counter)}}}, &Tick{})
		}
		if s := b.pieces(); s.Bytes != 0 || s.Next < 100 {
			t.Errorf("random seed %d ends with %+v", seed, s)
		}
	}
}
