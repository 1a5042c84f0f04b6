package stalls

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

const (
	// A small disk has from minRoomMiB to maxRoomMiB for messages before it counts as nearly full, which it does in its
	// last tenth.
	smallDiskBytes, minRoomMiB, maxRoomMiB = 16 << 20, 2, 6
	// A segment of the journal holds fewer than ten letters.
	letterBytes = 6 << 10
	// letterEvery is slow enough for nodes that measure their disks once a second.
	letterEvery = 40 * time.Millisecond
	// A disk that has refused letters for fullAfter has nothing left that an idle node would give back.
	fullAfter = 25 * time.Second
	// resumeWithin is how soon sends must resume when mail was removed from a full disk.
	resumeWithin = time.Minute
)

// A layout says which of three mailboxes gets the nth letter. The first mailbox gets two fifths of them.
type layout func(n int) (mailbox int)

func interleaved(n int) int { return []int{0, 1, 2, 0, 1}[n%5] }

// inBlocks gives whole segments to one mailbox.
func inBlocks(n int) int { return interleaved(n / 40) }

// A filler sends letters to three mailboxes.
type filler struct {
	*scene
	layout    layout
	mailboxes [3]string
	stored    [3]int
	sent      int
}

// fillAndFreeDisk fills the disks of some nodes with three mailboxes, and empties one of them. More than half of the
// mail stays, and nothing else gives space back.
func (s *scene) fillAndFreeDisk(l layout) error {
	if !s.world.AwaitFloor(s.ctx) {
		return s.ctx.Err()
	}
	nodes, roomBytes := s.world.Nodes(), s.between(minRoomMiB, maxRoomMiB)<<20
	for _, i := range s.rng.Perm(len(nodes))[:s.between(1, len(nodes))] {
		s.world.Logf("the disk of %s is small", nodes[i])
		defer nodes[i].ShrinkDisk(smallDiskBytes, int64(smallDiskBytes/10+roomBytes))()
	}
	f := &filler{scene: s, layout: l}
	for i := range f.mailboxes {
		f.mailboxes[i] = s.createMailbox()
	}
	if err := f.sendLetters(2*roomBytes/letterBytes, fullAfter); !errors.Is(err, client.CodeFull) {
		return fmt.Errorf("the disk has not become full: %v", err)
	}
	removed := f.stored[0]
	s.world.Logf("the disk is full with %v letters", f.stored)
	if err := f.emptyFirstMailbox(); err != nil {
		return err
	}
	// The space must serve for more than the first send. The rest of it covers the new files, the margin with which a
	// disk stops counting as full, and the letters that the nodes took before they noticed that it was full.
	emptied := time.Now()
	if err := f.sendLetters(removed/4, resumeWithin); err != nil {
		return fmt.Errorf("a send is refused for %v, although %d letters are gone: %w", resumeWithin, removed, err)
	}
	s.world.Logf("%d more letters were stored within %v", removed/4, time.Since(emptied))
	if !s.world.CheckBodies(s.ctx) {
		return s.ctx.Err()
	}
	return errors.Join(f.consumeMailbox(0), f.consumeMailbox(1), f.consumeMailbox(2))
}

// sendLetters stores n letters. It gives up when the disk has refused one of them for the given time.
func (f *filler) sendLetters(n int, patience time.Duration) (err error) {
	for ; n > 0 && err == nil; n-- {
		to := f.layout(f.sent)
		world.Poll(f.ctx, patience, func() bool {
			_, err = f.client.Send(f.ctx, f.mailboxes[to], make([]byte, letterBytes), client.FailFast())
			return !errors.Is(err, client.CodeFull)
		})
		if err == nil {
			f.sent++
			f.stored[to]++
			f.sleep(letterEvery)
		}
	}
	return err
}

// emptyFirstMailbox purges the first mailbox, or consumes it.
func (f *filler) emptyFirstMailbox() error {
	if f.rng.IntN(2) == 0 {
		return f.consumeMailbox(0)
	}
	f.stored[0] = 0
	_, err := f.client.PurgeMailbox(f.ctx, f.mailboxes[0], client.PurgeOptions{})
	return err
}

// consumeMailbox returns an error unless all letters of a mailbox arrive.
func (f *filler) consumeMailbox(i int) error {
	ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
	defer cancel()
	for f.stored[i] > 0 {
		got, err := f.client.Receive(ctx, f.mailboxes[i], client.Max(100), client.Wait(time.Second))
		if err = errors.Join(append(f.client.AckAll(ctx, got...), err)...); err != nil {
			return fmt.Errorf("%d letters have not arrived from %s: %w", f.stored[i], f.mailboxes[i], err)
		}
		f.stored[i] -= len(got)
	}
	return nil
}
