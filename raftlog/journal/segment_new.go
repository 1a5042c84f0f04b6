package journal

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
)

// activeSegment is the segment that takes records. Only the writer touches it.
type activeSegment struct {
	*segmentFile
	reserved    int64  // bytes of disk space
	initialEnd  uint32 // where it ended when it got its name
	end         uint32 // where the next flush begins; everything below is durable
	tag         tag    // of the last chunk
	made        time.Time
	entries     int  // written so far, for an estimate of the index
	flushes     int  // since it got its name
	fillDecided bool // it is decided whether to fill the next segment
}

// segmentBuilder creates a segment. Everything in it is durable before the file gets its name. So whoever sees the name
// may rely on all of it, and a crash before that leaves the journal as it was.
type segmentBuilder struct {
	o      *Options
	number uint64
	prev   tag // of the last chunk that counts in the segment before
	closed []closedSegment
	state  *logState // the state before this segment, with all entries in runs
	// tail has the records to write again: what the previous segment had above its durable point, or entries of idle
	// groups.
	tail  []record
	spare string // the file that becomes the segment

	placed []placement // where each record of tail went
}

// placement is where a record is in its segment.
type placement struct{ place, off uint32 }

// build turns the spare file into a new segment: it writes the state block and the tail, syncs them, renames the file,
// and returns it open for appending.
func (b *segmentBuilder) build() (*activeSegment, error) {
	name := segmentName(b.number)
	sealed, header, err := b.o.Ring.NewFile(atrest.ModeJournal, b.o.Store, chunkLog2, name)
	if err != nil {
		return nil, fmt.Errorf("creating a journal segment: %w", err)
	}
	f, err := b.o.FS.OpenWrite(b.o.path(b.spare))
	if err != nil {
		return nil, fmt.Errorf("opening a spare segment: %w", err)
	}
	s := &activeSegment{made: time.Now()}
	s.reserved, err = f.Size()
	if err == nil {
		err = b.write(f, sealed, header, s)
	}
	s.initialEnd = s.end
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, fmt.Errorf("writing a new journal segment: %w", err)
	}
	if err := renameDurably(b.o, b.spare, name); err != nil {
		return nil, err
	}
	// The file is opened again under its name: not every system renames a file that is open.
	path := b.o.path(name)
	if f, err = b.o.FS.OpenWrite(path); err != nil {
		return nil, fmt.Errorf("opening a new journal segment: %w", err)
	}
	s.segmentFile = &segmentFile{number: b.number, path: path, file: f, sealed: sealed}
	return s, nil
}

// write writes and syncs the file header with the state block, and then the records of the tail as a separate flush. It
// records the segment's end and last tag in s.
func (b *segmentBuilder) write(f File, sealed *atrest.File, header []byte, s *activeSegment) error {
	var p packer
	block := stateBlock{number: b.number, madeSeconds: unixSeconds(s.made), closed: b.closed, state: b.state}
	body := block.encode()
	p.beginFlush(sealed, firstPlace, b.prev, diskBound(1, len(body)))
	rec := blockRecord(recordState, body)
	p.addRecord(&rec)
	p.closeChunk()
	front := append(header, make([]byte, firstPlace-len(header))...)
	if err := writeFull(f, append(front, p.buf...), 0); err != nil {
		return err
	}
	if err := f.SyncData(); err != nil {
		return err
	}
	s.end, s.tag = p.place(), p.prev
	if len(b.tail) == 0 {
		return nil
	}
	p.beginFlush(sealed, s.end, s.tag, 0)
	for i := range b.tail {
		place, off := p.addRecord(&b.tail[i])
		b.placed = append(b.placed, placement{place, off})
		if b.tail[i].kind == recordEntry {
			s.entries++
		}
	}
	p.closeChunk()
	if err := writeFull(f, p.buf, int64(s.end)); err != nil {
		return err
	}
	if err := f.SyncData(); err != nil {
		return err
	}
	s.end, s.tag = p.place(), p.prev
	return nil
}
