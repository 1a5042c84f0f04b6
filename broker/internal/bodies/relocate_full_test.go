package bodies

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// backlog is the number of messages that fill the disk in these tests. Each has its own mailbox.
const backlog = 240

// runFor lets the relocator work for a while, in which nothing else is written.
func (n *fakeNode) runFor(d time.Duration) {
	for range d / relocateInterval {
		n.must(n.service.ReclaimSpace(n.t.Context()))
		time.Sleep(relocateInterval)
	}
}

// storeBacklog sends the backlog. If relocated is true, it then moves the bodies to several files of bodies/.
func (n *fakeNode) storeBacklog(relocated bool) {
	n.send(backlog, 1)
	for i, segment := range n.journal.Closed() {
		if relocated && i%3 == 2 {
			n.outdated = segment.Number
			n.runFor(relocateInterval)
		}
	}
	n.outdated = 0
	n.runFor(time.Minute)
}

// fillDisk leaves freeBytes of the disk, and makes it count as full until missingBytes more are free.
func (n *fakeNode) fillDisk(freeBytes, missingBytes int64) {
	n.disk.SetFree(freeBytes)
	n.enoughBytes = freeBytes + missingBytes
}

// deleteMessages deletes the messages of the backlog that dies selects, and returns how many are left.
func (n *fakeNode) deleteMessages(dies func(i int) bool) (left int64) {
	for i := range backlog {
		if dies(i) {
			n.commit(&machine.MailboxDelete{Principal: "ada", Mailbox: [16]byte{byte(i + 1)}})
		} else {
			left++
		}
	}
	return left
}

// checkIntact fails the test if a write has met a full disk, or if the node does not have all live messages.
func (n *fakeNode) checkIntact(messages int64) {
	n.t.Helper()
	if found := n.checkDisk(); found.Missing > 0 || found.Messages != messages {
		n.t.Errorf("%d of %d bodies are missing, and there should be %d", found.Missing, found.Messages, messages)
	}
	if refused := n.disk.Refused(); refused > 0 {
		n.t.Errorf("%d writes found no space", refused)
	}
}

// inBothPlaces runs a test in a bubble with a backlog in the journal, and again with one in bodies/.
func inBothPlaces(t *testing.T, name string, test func(*testing.T, *fakeNode)) {
	for place, relocated := range map[string]bool{" in the journal": false, " in the store": true} {
		t.Run(name+place, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startFakeNode(t)
				n.storeBacklog(relocated)
				test(t, n)
			})
		})
	}
}

func TestFullDiskIsFreedWhicheverMessagesDie(t *testing.T) {
	for name, dies := range map[string]func(int) bool{
		"the oldest":  func(i int) bool { return i < 30 },
		"the middle":  func(i int) bool { return i >= 100 && i < 130 },
		"the newest":  func(i int) bool { return i >= backlog-30 },
		"every third": func(i int) bool { return i%3 == 0 },
		"every sixth": func(i int) bool { return i%6 == 0 },
		"every ninth": func(i int) bool { return i%9 == 0 }, // One segment gains less than its new files take.
	} {
		inBothPlaces(t, name, func(t *testing.T, n *fakeNode) {
			n.fillDisk(40<<10, 150<<10) // The node weighs its files, but has no room to rewrite any.
			n.runFor(time.Minute)
			n.fillDisk(400<<10, 150<<10) // Without dead messages, rewriting the journal frees about 90 KiB.
			left := n.deleteMessages(dies)
			n.runFor(time.Minute)
			if n.DiskFull() {
				t.Errorf("%d bytes are still missing", n.MissingBytes())
			}
			n.checkIntact(left)
		})
	}
}

// The later half of the backlog has more gaps, and rewriting a part of it is enough.
func TestFullDiskRewritesTheEmptiestUntilSendsResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.storeBacklog(false)
		left := n.deleteMessages(func(i int) bool { return i%5 == 0 || i >= backlog/2 && i%5 == 1 })
		n.fillDisk(1<<20, 100<<10)
		n.runFor(time.Minute)
		relocated := 0
		for _, m := range n.live() {
			if !n.group.isRelocated(&m.Address) {
				continue
			}
			relocated++
			if m.Mailbox < backlog/2-5 {
				t.Errorf("the message of mailbox %d is relocated from a fuller segment", m.Mailbox)
			}
		}
		if n.DiskFull() || relocated == 0 || relocated > 24 {
			t.Errorf("%d bodies are relocated, and %d bytes are missing", relocated, n.MissingBytes())
		}
		n.checkIntact(left)
	})
}

func TestFullDiskIsLeftAloneOnceLittleCanBeGained(t *testing.T) {
	inBothPlaces(t, "a backlog", func(t *testing.T, n *fakeNode) {
		left := n.deleteMessages(func(i int) bool { return i < backlog/2 && i%3 == 0 })
		n.fillDisk(400<<10, 1<<30)
		n.runFor(time.Minute)
		n.disk.SetHook(func(call simdisk.Call) simdisk.Fault {
			if call.Op == simdisk.OpCreate {
				t.Errorf("the node still creates files: %v", call)
			}
			return simdisk.Fault{}
		})
		n.runFor(5 * time.Minute)
		n.disk.SetHook(nil)
		n.checkIntact(left)
	})
}

// With hardly any space, nothing can be rewritten until dead segments have made room for that.
func TestMakingRoomNeedsNoMoreThanThereIs(t *testing.T) {
	inBothPlaces(t, "a backlog", func(t *testing.T, n *fakeNode) {
		n.deleteMessages(func(i int) bool { return i%4 == 0 })
		time.Sleep(time.Minute) // The journal prepares its spare segments.
		n.fillDisk(40<<10, 600<<10)
		n.runFor(time.Minute)
		if !n.DiskFull() {
			t.Error("bodies were rewritten without the room for it")
		}
		n.disk.SetFree(1 << 20) // The log may need a new segment for the deletions.
		n.deleteMessages(func(i int) bool { return i%4 != 0 && i < 60 })
		time.Sleep(time.Minute) // The journal prepares its spare segments.
		n.fillDisk(40<<10, 600<<10)
		n.runFor(time.Minute)
		if n.DiskFull() {
			t.Errorf("%d bytes are still missing", n.MissingBytes())
		}
		n.checkIntact((backlog - 60) / 4 * 3)
	})
}

// Another program has filled the disk during a burst of sends, which have used up the journal's spare segments.
func TestMakingRoomGivesNoneToSpareSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.storeBacklog(false)
		left := n.deleteMessages(func(i int) bool { return i%4 == 0 })
		time.Sleep(time.Minute) // The journal prepares its spare segments.
		n.disk.SetFree(60 << 10)
		for i := byte(0); n.journal.Stats().SpareSegments > 0; i += 4 {
			n.boxes = i // The next mailbox takes the place of a deleted one.
			n.send(1, 1)
			left++
		}
		n.fillDisk(60<<10, 220<<10)
		n.runFor(relocateInterval)
		n.fillDisk(130<<10, 150<<10)
		n.runFor(time.Minute)
		if n.DiskFull() {
			t.Errorf("%d bytes are free", n.FreeBytes())
		}
		if found := n.checkDisk(); found.Missing > 0 || found.Messages != left || n.journal.Stats().SpareSegments == 0 {
			t.Errorf("there are %d spare segments, and the bodies are %+v", n.journal.Stats().SpareSegments, found)
		}
	})
}

// countRelocated returns how many live bodies have left the journal.
func (n *fakeNode) countRelocated() (count int) {
	for _, m := range n.live() {
		if n.group.isRelocated(&m.Address) {
			count++
		}
	}
	return count
}

// A sixth of the backlog is dead, which is worth rewriting only shortly before sends are refused.
func TestLowDiskIsRewrittenOnlyWhenItMustBe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.storeBacklog(false)
		left := n.deleteMessages(func(i int) bool { return i%6 == 0 })
		n.minFreeBytes = 8 << 20
		n.disk.SetFree(15 << 20)
		n.runFor(time.Minute)
		if relocated := n.countRelocated(); relocated > 0 {
			t.Errorf("%d bodies were rewritten for little gain", relocated)
		}
		n.disk.SetFree(9 << 20)
		n.runFor(time.Minute)
		if gained := n.FreeBytes() - 9<<20; gained < 150<<10 {
			t.Errorf("only %d bytes were freed", gained)
		}
		n.disk.SetHook(func(call simdisk.Call) simdisk.Fault {
			if call.Op == simdisk.OpCreate {
				t.Errorf("the node still creates files: %v", call)
			}
			return simdisk.Fault{}
		})
		n.runFor(10 * time.Minute)
		n.disk.SetHook(nil)
		n.checkIntact(left)
	})
}

// The disk does not count as full, but has no room to merge all files of bodies/ at once.
func TestSweepOnATightDiskNeedsNoMoreThanThereIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.storeBacklog(true)
		left := n.deleteMessages(func(i int) bool { return i%3 != 0 })
		time.Sleep(time.Minute) // The journal prepares its spare segments.
		n.disk.SetFree(400 << 10)
		n.runFor(time.Minute)
		n.must(n.FlushStores(t.Context()))
		synctest.Wait()
		// A range stays if the disk does not show the gain of the last ones yet.
		if free := n.FreeBytes(); free < 1<<20 {
			t.Errorf("only %d bytes are free", free)
		}
		n.checkIntact(left)
	})
}

func TestDeadSegmentsOfABacklogGoWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.storeBacklog(false)
		before := n.journal.Stats().ClosedBytes
		left := n.deleteMessages(func(i int) bool { return i < 32 })
		n.runFor(time.Minute)
		if freed := before - n.journal.Stats().ClosedBytes; freed < 25*8<<10 || n.group.relocatedBytes > 0 {
			t.Errorf("%d bytes are freed, and %d are relocated", freed, n.group.relocatedBytes)
		}
		n.checkIntact(left)
	})
}

// The size of all live messages is the same before and after.
func TestDeadSegmentsGoWhileAnotherMailboxGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.storeBacklog(false)
		oldest, live := n.journal.Closed()[0].Number, n.service.LiveBytes()
		left := n.deleteMessages(func(i int) bool { return i < 15 })
		n.send(15, 1)
		if n.service.LiveBytes() != live {
			t.Fatalf("the live bytes have changed from %d to %d", live, n.service.LiveBytes())
		}
		n.runFor(time.Minute)
		if n.journal.Closed()[0].Number == oldest {
			t.Error("the oldest segment is still there")
		}
		n.checkIntact(left + 15)
	})
}
