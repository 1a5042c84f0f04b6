package journal

import (
	"errors"
	"fmt"
	"slices"
)

// Item is one mark, segment, chunk or record that Walk found. It reports the length of a record's data, never the data.
type Item struct {
	File   string // base name
	Offset int64
	What   string // mark, segment, chunk, end, or a record's kind

	// These fields are set only for records. The package comment describes them.
	Group       uint16
	Index, Term uint64
	Kind        uint8
	VoteTerm    uint64
	Candidate   string
	Bytes       int
	// Durable is the offset at which a chunk's flush starts.
	Durable int64

	Note string // human-readable details
}

// Walk reports the contents of a journal's files without modifying them: first the mark, then every segment up to its
// last valid chunk. Walk reports corruption as an item with a note, and continues. It may run while the journal is
// being written, in which case it stops at the writer's current position.
func Walk(o Options, visit func(Item) error) error {
	if err := o.applyDefaults(); err != nil {
		return err
	}
	files, err := listFiles(&o)
	if err != nil {
		return err
	}
	if err := visit(describeMark(&o, files.mark)); err != nil {
		return err
	}
	for _, number := range files.segments {
		if err := walkSegment(&o, number, visit); err != nil {
			return err
		}
	}
	return nil
}

// describeMark returns the [Walk] item for the mark file. Its note has the mark's contents, or says why they cannot be
// read.
func describeMark(o *Options, there bool) Item {
	item := Item{File: markName, What: "mark"}
	if !there {
		item.Note = "missing"
		return item
	}
	path := o.path(markName)
	f, err := o.FS.Open(path)
	if err != nil {
		item.Note = err.Error()
		return item
	}
	defer f.Close()
	m, _, err := readMark(o, path, f)
	if err != nil {
		item.Note = err.Error()
		return item
	}
	item.Note = fmt.Sprintf("generation %d: durable to %s offset %d", m.generation, segmentName(m.segment), m.durable)
	for _, id := range sortedKeys(m.votes) {
		v := m.votes[id]
		item.Note += fmt.Sprintf("; group %d term %d", id, v.term)
		if v.voteTerm > 0 {
			item.Note += fmt.Sprintf(" vote %d for %s", v.voteTerm, v.candidate)
		}
	}
	return item
}

// walkSegment calls visit with a segment, with each of its chunks and records, and with the reason why its valid data
// ends.
func walkSegment(o *Options, number uint64, visit func(Item) error) error {
	name := segmentName(number)
	s, err := openSegment(o, number)
	if err != nil {
		return visit(Item{File: name, What: "end", Note: err.Error()})
	}
	defer s.file.Close()
	if err := visit(Item{File: name, What: "segment", Note: s.sealed.Key().String()}); err != nil {
		return err
	}
	chunks := newChunkReader(s)
	var records assembler
	for place := uint32(firstPlace); ; {
		c, err := chunks.read(place)
		var failed *readError
		if errors.As(err, &failed) {
			return s.classifyError(place, err)
		}
		if err != nil {
			return visit(Item{File: name, Offset: int64(place), What: "end", Note: err.Error()})
		}
		item := Item{File: name, Offset: int64(place), What: "chunk", Bytes: int(c.length), Durable: int64(c.durable)}
		if err := visit(item); err != nil {
			return err
		}
		var stop error
		err = records.parseChunk(c, func(l *locatedRecord) error {
			stop = visit(describeRecord(name, l))
			return stop
		})
		if stop != nil {
			return stop
		}
		if err != nil {
			return visit(Item{File: name, Offset: int64(place), What: "end", Note: err.Error()})
		}
		place = c.end()
	}
}

// describeRecord returns the [Walk] item for a record in the named file.
func describeRecord(name string, l *locatedRecord) Item {
	item := Item{
		File: name, Offset: int64(l.place), What: l.kind.String(), Group: l.group, Index: l.index, Term: l.term,
		Kind: l.entryKind, VoteTerm: l.voteTerm, Candidate: l.candidate, Bytes: l.length,
	}
	if l.kind == recordState {
		item.Note = describeStateBlock(l.data)
	}
	return item
}

// describeStateBlock returns a one-line summary of an encoded state block, or the text of its parse error.
func describeStateBlock(body []byte) string {
	block, err := parseStateBlock(body)
	if err != nil {
		return err.Error()
	}
	note := fmt.Sprintf("made at %d", block.madeSeconds)
	if n := len(block.closed); n > 0 {
		c := block.closed[n-1]
		note += fmt.Sprintf(", after %s to offset %d", segmentName(c.number), c.end)
	}
	for _, id := range slices.Sorted(slices.Values(block.state.groupIDs())) {
		g := block.state.groups[id]
		first, last := g.bounds()
		note += fmt.Sprintf("; group %d term %d base %d entries %d to %d", id, g.term, g.base, first, last)
	}
	return note
}
