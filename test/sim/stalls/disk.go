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
	// A pile is spread over so many mailboxes that the disk is full before they are refused for their growth.
	mailboxesPerPile = 12
)

// A layout says which of three piles gets the nth letter. The first pile gets two fifths of them.
type layout func(n int) (pile int)

func interleaved(n int) int { return []int{0, 1, 2, 0, 1}[n%5] }

// inBlocks gives whole segments to one pile.
func inBlocks(n int) int { return interleaved(n / 40) }

// A filler sends letters to three piles.
type filler struct {
	*scene
	layout layout
	piles  [3]pile
	sent   int
}

// A pile has its nth letter in the mailbox n modulo mailboxesPerPile.
type pile struct {
	mailboxes [mailboxesPerPile]string
	letters   int
}

// fillAndFreeDisk fills the disks of some nodes with three piles, and empties one of them. More than half of the
// mail stays, and nothing else gives space back.
func (s *scene) fillAndFreeDisk(l layout) error {
	if !s.world.AwaitFloor(s.ctx) {
		return s.ctx.Err()
	}
	f := &filler{scene: s, layout: l}
	for i := range f.piles {
		for j := range mailboxesPerPile {
			f.piles[i].mailboxes[j] = s.createMailbox()
		}
	}
	nodes, roomBytes := s.world.Nodes(), s.between(minRoomMiB, maxRoomMiB)<<20
	for _, i := range s.rng.Perm(len(nodes))[:s.between(1, len(nodes))] {
		s.world.Logf("the disk of %s is small", nodes[i])
		defer nodes[i].ShrinkDisk(smallDiskBytes, int64(smallDiskBytes/10+roomBytes))()
	}
	if err := f.sendLetters(2*roomBytes/letterBytes, fullAfter); !errors.Is(err, client.CodeFull) {
		return fmt.Errorf("the disk has not become full: %v", err)
	}
	removed := f.piles[0].letters
	s.world.Logf("the disk is full with %d letters", f.sent)
	if err := f.emptyPile(&f.piles[0]); err != nil {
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
	return errors.Join(f.consumePile(&f.piles[0]), f.consumePile(&f.piles[1]), f.consumePile(&f.piles[2]))
}

// sendLetters stores n letters. It gives up when the disk has refused one of them for the given time.
func (f *filler) sendLetters(n int, patience time.Duration) (err error) {
	for ; n > 0 && err == nil; n-- {
		p := &f.piles[f.layout(f.sent)]
		to := p.mailboxes[p.letters%mailboxesPerPile]
		world.Poll(f.ctx, patience, func() bool {
			_, err = f.client.Send(f.ctx, to, make([]byte, letterBytes), client.FailFast())
			return !errors.Is(err, client.CodeFull)
		})
		if err == nil {
			f.sent++
			p.letters++
			f.sleep(letterEvery)
		}
	}
	return err
}

// emptyPile purges a pile, or consumes it.
func (f *filler) emptyPile(p *pile) error {
	if f.rng.IntN(2) == 0 {
		return f.consumePile(p)
	}
	p.letters = 0
	for _, mailbox := range p.mailboxes {
		if _, err := f.client.PurgeMailbox(f.ctx, mailbox, client.PurgeOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// consumePile returns an error unless all letters of a pile arrive.
func (f *filler) consumePile(p *pile) error {
	ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
	defer cancel()
	for i, mailbox := range p.mailboxes {
		for left := (p.letters + mailboxesPerPile - 1 - i) / mailboxesPerPile; left > 0; {
			got, err := f.client.Receive(ctx, mailbox, client.Max(100), client.Wait(time.Second))
			if err = errors.Join(append(f.client.AckAll(ctx, got...), err)...); err != nil {
				return fmt.Errorf("%d letters have not arrived from %s: %w", left, mailbox, err)
			}
			left -= len(got)
		}
	}
	p.letters = 0
	return nil
}
