package machine

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

var dropOldest = storage.Setting{Number: SettingOverflow, Value: OverflowDropOldest}

// roomFor limits the bytes of a mailbox to those of n messages or pieces.
func roomFor(n uint64) storage.Setting {
	return storage.Setting{Number: SettingMaxBytes, Value: n * testPieceBytes}
}

func (b *limitBox) set(settings ...storage.Setting) {
	b.run(&MailboxSet{Principal: "ada", Mailbox: boxID(1), Settings: settings})
}

// holds compares how many messages are ready, and how many have been dropped.
func (b *limitBox) holds(ready, dropped uint64) {
	b.t.Helper()
	if s := b.pieces(); s.Ready() != ready || s.Ended.Dropped != dropped {
		b.t.Fatalf("%d ready and %d dropped, want %d and %d", s.Ready(), s.Ended.Dropped, ready, dropped)
	}
}

func TestPiecesDropNothing(t *testing.T) {
	b := newPiecesBox(t, roomFor(6), dropOldest)
	b.run(b.send(5, 1, 60))
	b.leaves(b.upload(1, "abcdefg", 0), CodeTooLarge, 6)
	b.holds(5, 0)
	b.leaves(b.send(1, 1, 60), CodeOK, 6) // the upload does not take the room of messages
	b.holds(6, 0)
	b.leaves(b.upload(2, "a", 0), CodeFull, 6) // all uploads together have the same limit

	b.leaves(b.upload(1, "abc.", 3), CodeOK, 3)
	b.holds(3, 4)
	b.run(b.lease(3))
	b.leaves(b.upload(2, "a.", 0), CodeFull, 4) // what is leased leaves no room for it
}

func TestSendThatDropsIsStored(t *testing.T) {
	b := newPiecesBox(t)
	b.run(b.send(MaxSendItems, 1, 60), b.send(1000, 1, 60))
	b.set(storage.Setting{Number: SettingMaxMessages, Value: 2}, dropOldest)
	b.leaves(b.send(1, 1, 60), CodeOK, 0)
	if s := b.pieces(); s.Ready() <= 2 || s.Ended.Dropped < MaxDropped {
		t.Fatalf("one send has left %d messages and dropped %d", s.Ready(), s.Ended.Dropped)
	}
	b.leaves(b.send(1, 1, 60), CodeOK, 0)
	b.holds(2, MaxSendItems+1000)
}

func TestRefusedAndDuplicateSendsDropNothing(t *testing.T) {
	b := newPiecesBox(t, roomFor(3), dropOldest)
	keyed := b.send(1, 1, 60)
	keyed.Items[0].Keyed = true
	counted := b.send(2, 1, 60)
	b.run(keyed, counted, b.upload(1, "ab", 0))
	with := func(change func(*SendItem)) *Send {
		c := b.send(1, 1, 60)
		change(&c.Items[0])
		return c
	}
	duplicate := b.upload(1, "ab.", 2)
	duplicate.Items[0].Keyed = true
	for _, try := range []struct {
		send *Send
		code Code
	}{
		{keyed, CodeOK}, {counted, CodeOK}, {duplicate, CodeOK}, {b.upload(1, "ab", 0), CodeOK},
		{with(func(it *SendItem) { it.Keyed, it.Tag = true, [16]byte{1} }), CodeIDConflict},
		{with(func(it *SendItem) { it.NotAfterMinutes = 1 }), CodeExpired},
		{with(func(it *SendItem) { it.DueMillis = b.log.now + dayMillis }), CodeEndsBeforeDue},
		{with(func(it *SendItem) { it.Sealed = make([]byte, 3*testPieceBytes) }), CodeTooLarge},
		{b.upload(1, "aX.", 2), CodePrecondition},
	} {
		b.leaves(try.send, try.code, 2)
		b.holds(3, 0)
	}
}

func TestRefusedPieceKeepsItsUpload(t *testing.T) {
	b := newPiecesBox(t, roomFor(4))
	b.leaves(b.upload(1, "abc", 0), CodeOK, 3)
	b.run(b.send(1, 1, 60))
	larger := b.upload(1, "abX", 2)
	larger.Items[0].Sealed = make([]byte, testPieceBytes)
	b.leaves(larger, CodeFull, 3)
	b.set(storage.Setting{Number: SettingPause, Value: PauseSending})
	b.leaves(b.upload(1, "aX", 1), CodePaused, 3)
	b.set(storage.Setting{Number: SettingPause})
	b.leaves(b.upload(1, "aX", 1), CodeOK, 2) // it takes the room of the pieces that it replaces
}

func TestIdleUploadsGiveWay(t *testing.T) {
	b := newPiecesBox(t, roomFor(10))
	b.leaves(b.upload(1, "abcdef", 0), CodeOK, 6)
	b.leaves(b.upload(2, "ab", 0), CodeOK, 8)
	b.leaves(b.send(3, 1, 60), CodeFull, 8)
	b.log.now += 10 * minuteMillis

	huge := b.send(1, 1, 60)
	huge.Items[0].Sealed = make([]byte, 8*testPieceBytes)
	b.leaves(huge, CodeFull, 8)                    // removing both would not be enough
	b.leaves(b.upload(1, "abcdefg", 6), CodeOK, 7) // its own upload stays, though it is the older one
	b.leaves(b.upload(2, "ab.", 2), CodePrecondition, 7)
	b.leaves(b.send(2, 1, 60), CodeFull, 7) // the upload is active again
	b.log.now += 10 * minuteMillis
	b.set(storage.Setting{Number: SettingMaxMessages, Value: 3})
	b.leaves(b.send(1, 1, 60), CodeFull, 7) // bytes are not all that it lacks
	b.set(storage.Setting{Number: SettingMaxMessages})
	b.leaves(b.send(1, 1, 60), CodeOK, 3) // the rest expires
	b.leaves(b.upload(1, "abcdefg.", 7), CodePrecondition, 3)
	b.leaves(b.upload(1, "abc.", 3), CodePrecondition, 3)
	b.holds(4, 0)
}

func TestIdleUploadsStayAtLevel3(t *testing.T) {
	b := newPiecesBoxAt(t, 3, roomFor(2))
	b.leaves(b.upload(1, "ab", 0), CodeOK, 2)
	b.log.now += 10 * minuteMillis
	b.leaves(b.send(1, 1, 60), CodeFull, 2)
	b.run(&Raise{Level})
	b.leaves(b.send(1, 1, 60), CodeOK, 0)
}

func TestDiscardUploads(t *testing.T) {
	b := newPiecesBox(t)
	b.run(b.upload(1, "ab.", 0), b.upload(2, "ab", 0), b.upload(3, "a", 0), b.upload(2, "abc", 2))
	o := b.run(&UploadDiscard{"ada", boxID(1), []SeqRange{{1, 5}, {7, 2}, {4, 1}}})[0]
	if want := []CodeRun{{3, CodeNotFound}, {1, CodeOK}, {4, CodeNotFound}}; !slices.Equal(o.Codes, want) {
		t.Fatalf("%v, want %v", o.Codes, want)
	}
	b.leaves(b.upload(2, "abc.", 3), CodePrecondition, 3)
	b.leaves(b.upload(3, "a.", 1), CodeOK, 3)
	b.leaves(b.upload(4, "a", 0), CodeOK, 4)
	b.leaves(&UploadDiscard{"ada", boxID(1), []SeqRange{{1, 20}}}, CodeOK, 3)
	b.holds(2, 0)
}

// A restore discards the pieces that its backup has no body of.
func TestUploadThatHasLostAPieceCannotBeFinished(t *testing.T) {
	b := newPiecesBox(t)
	b.run(b.upload(1, "abc", 0), b.upload(2, "a", 0), &Discard{boxID(1), []SeqRange{{2, 1}}})
	if o := b.run(b.upload(1, "abc.", 3))[0]; o.Sends[0].Code != CodePrecondition {
		t.Fatalf("the message is %v", o.Sends[0].Code)
	}
	b.leaves(b.upload(2, "a.", 1), CodeOK, 1)
}
