package machine

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Applied identifies the last applied entry of a group's log.
type Applied = storage.Applied

// base is the part that both machines share. It applies entries, keeps replicated time, and writes the changes together
// with the applied index.
type base struct {
	transaction
	stores *storage.Stores
	number uint16 // of the group

	// inState and inKeys say how far the rows of each store are applied, in the store or in memory. They differ only
	// after a crash: then entries are applied only to the store that lacks them.
	inState, inKeys Applied

	fields codec.Reader // the rest of the command that is being applied
	slab   slab
	unread Outcome // gets the outcomes that nobody reads

	names  names
	reused [256]command // by kind; see reuseValue

	raised []uint64      // the entries that raised the group to level 2, to 3 and so on
	newest atomic.Uint32 // the level after the last entry that was applied

	// barrier forces a write before the next entry is applied. If wantChecksum is set, onChecksum then gets the rows.
	barrier, wantChecksum bool
	onChecksum            func(index uint64, rows storage.Reader, done io.Closer)
	point                 *Point // of this entry; onPoint gets the rows, too
	onPoint               func(id [16]byte, rows storage.Reader, done io.Closer)

	// toWrite says which stores lack something that was applied, and whether they lack a configuration.
	toWrite struct{ state, keys, config bool }

	applied    atomic.Pointer[Applied]
	timeMillis atomic.Int64
	shownClock atomic.Pointer[storage.Clock]
}

// rules contains the hooks through which base calls [Mail] or [Control].
type rules interface {
	// applyCommand applies one command to one of the stores.
	applyCommand(kind Kind, r *codec.Reader, o *Outcome)
	// prefetchCommands is called before each command of an entry, with all of them.
	prefetchCommands(commands []byte, i, count int)
	// afterTimeAdvanced is called after replicated time has advanced; from is the old time.
	afterTimeAdvanced(from int64)
	// afterTimeSetBack is called after it was set back. Deadlines from fromMillis on were set by the time that it has
	// left.
	afterTimeSetBack(byMillis, fromMillis int64)
	// mayDeferWrite reports whether what was applied since the last write may stay in memory for now.
	mayDeferWrite() bool
	// writeRows puts the changes that are only in memory into the batch. afterWrite is called after the batch was
	// committed.
	writeRows()
	afterWrite()
}

func openBase(stores *storage.Stores, group uint16) (*base, error) {
	b := &base{
		transaction: transaction{reader: stores.Reader(group), batch: stores.NewBatch(group)},
		stores:      stores, number: group,
	}
	var err error
	if b.inState, b.inKeys, b.now, err = stores.Applied(group); err != nil {
		return nil, fmt.Errorf("reading the applied index of group %d: %w", group, err)
	}
	if b.clock, err = b.reader.Clock(); err != nil {
		return nil, fmt.Errorf("reading the clock of group %d: %w", group, err)
	}
	b.publishApplied()
	if err := b.readLevels(); err != nil {
		return nil, fmt.Errorf("reading the feature level of group %d: %w", group, err)
	}
	if b.restored, err = b.reader.Restored(); err != nil {
		return nil, fmt.Errorf("reading whether group %d was restored: %w", group, err)
	}
	return b, nil
}

// Applied returns the last entry that is applied to both stores, including changes that are still in memory. It is safe
// to call from any goroutine.
func (b *base) Applied() Applied { return *b.applied.Load() }

// TimeMillis returns the replicated time. Only [SetTime] can move it backwards.
func (b *base) TimeMillis() int64 { return b.timeMillis.Load() }

// publishApplied shows other goroutines the lower of the two stores' applied positions, the replicated time and the
// record of clock jumps.
func (b *base) publishApplied() {
	lower := b.inState
	if b.inKeys.Index < lower.Index {
		lower = b.inKeys
	}
	b.applied.Store(&lower)
	b.timeMillis.Store(b.now)
	if shown := b.shownClock.Load(); shown == nil || *shown != b.clock {
		b.shownClock.Store(new(b.clock))
	}
}

// run applies consecutive entries, and writes their changes unless the machine allows them to stay pending.
func (b *base) run(entries []Entry, config *Applied, outcomes bool, rules rules) ([][]Outcome, error) {
	if b.err != nil {
		return nil, b.err
	}
	b.wantOutcomes = outcomes
	var results [][]Outcome
	if outcomes {
		results = make([][]Outcome, len(entries))
	}
	var last Applied // of this run alone: a store that is ahead must not move the other one's index
	for i := range entries {
		e := &entries[i]
		if e.Index <= last.Index {
			continue // passed in twice
		}
		out := b.applyEntry(e, rules)
		if outcomes {
			results[i] = out
		}
		if b.err != nil {
			return nil, b.err
		}
		last.Index = e.Index
		last.Term = e.Term
		if b.barrier {
			if err := b.writeAtBarrier(last, rules); err != nil {
				return nil, err
			}
		}
	}
	if config != nil && config.Index > last.Index {
		last.Index = config.Index
		last.Term = config.Term
	}
	b.advanceStores(last, config)
	if b.toWrite.config || !rules.mayDeferWrite() {
		if err := b.writeOut(rules); err != nil {
			return nil, err
		}
	}
	b.publishApplied()
	return results, nil
}

// writeAtBarrier writes all changes up to an entry. If the entry has a [Checksum] or a [Point], it then passes a
// snapshot of the rows to the registered callback.
func (b *base) writeAtBarrier(last Applied, rules rules) error {
	sum, pointed := b.wantChecksum, b.point
	b.barrier = false
	b.wantChecksum = false
	b.point = nil
	b.advanceStores(last, nil)
	err := b.writeOut(rules)
	if err == nil && sum && b.onChecksum != nil {
		rows, done := b.stores.Snapshot(b.number)
		b.onChecksum(last.Index, rows, done)
	}
	if err == nil && pointed != nil && b.onPoint != nil {
		rows, done := b.stores.Snapshot(b.number)
		b.onPoint(pointed.ID, rows, done)
	}
	return err
}

// advanceStores moves the applied positions of state/ and keys/ to the end of a run, and schedules each position that
// has changed for the next write.
func (b *base) advanceStores(last Applied, config *Applied) {
	if b.advanceStore(&b.inState, last, config) {
		b.toWrite.state = true
	}
	if b.advanceStore(&b.inKeys, last, config) {
		b.toWrite.keys = true
	}
}

// advanceStore moves a store's applied position to the end of a run, and reports whether the position changed.
func (b *base) advanceStore(have *Applied, last Applied, config *Applied) (moved bool) {
	if config != nil && config.ConfigIndex > have.ConfigIndex {
		have.ConfigIndex = config.ConfigIndex
		have.Config = append([]byte(nil), config.Config...)
		b.toWrite.config = true
		moved = true
	}
	if last.Index > have.Index {
		have.Index = last.Index
		have.Term = last.Term
		moved = true
	}
	return moved
}

// writeOut commits all pending changes, together with the applied index of each store that has advanced.
func (b *base) writeOut(rules rules) error {
	if b.err != nil {
		return b.err
	}
	rules.writeRows()
	if state, keys := b.marksFor(b.toWrite.state, b.inState), b.marksFor(b.toWrite.keys, b.inKeys); b.err == nil &&
		(state != nil || keys != nil) {
		b.err = b.batch.Commit(state, keys)
	}
	if b.err != nil {
		return b.err
	}
	b.toWrite.state = false
	b.toWrite.keys = false
	b.toWrite.config = false
	rules.afterWrite()
	return nil
}

// marksFor returns the applied position and time to commit with a store's batch, or nil if the position has not moved.
func (b *base) marksFor(moved bool, have Applied) *storage.Marks {
	if !moved {
		return nil
	}
	return &storage.Marks{Applied: have, TimeMillis: b.now, ConfigChanged: b.toWrite.config}
}

// applyEntry applies the commands of an entry to the stores that do not have it yet.
func (b *base) applyEntry(e *Entry, rules rules) []Outcome {
	toState, toKeys := e.Index > b.inState.Index, e.Index > b.inKeys.Index
	if !toState && !toKeys || len(e.Data) == 0 {
		return nil
	}
	header, commands, count, err := readEntry(e.Data)
	if err != nil {
		return []Outcome{{Code: codeOf(err), TimeMillis: b.now}}
	}
	if toState && header.timeMillis > b.now {
		before := b.now
		b.now = header.timeMillis
		rules.afterTimeAdvanced(before)
	}
	b.index = e.Index
	b.term = e.Term
	var out []Outcome
	if b.wantOutcomes {
		out = newOutcomes(count)
	}
	b.level = b.levelAt(e.Index)
	all := e.Data[len(e.Data)-commands.Len():]
	for i := range count {
		rules.prefetchCommands(all, i, count)
		o := &b.unread
		if b.wantOutcomes {
			o = &out[i]
			b.slab.lendSlices(o)
		} else {
			*o = Outcome{Codes: o.Codes[:0]}
		}
		o.TimeMillis = b.now
		r := &b.fields // reused, because a new one for each command would be an allocation
		*r = codec.NewReader(commands.Bytes(len(e.Data)))
		b.offset = uint32(len(e.Data) - commands.Len() - r.Len() + headBytes)
		kind, code := readHead(r)
		switch spec := &commandTable[kind]; {
		case code != CodeOK:
			o.Code = code
		case spec.level > b.level:
			o.Code = CodeUnsupported
		case !spec.appliesTo(toState, toKeys): // The command's store already has this entry.
		case spec.everyGroup != nil:
			if c, ok := b.readCommand(kind, r, o); ok {
				spec.everyGroup(b, c, rules)
			}
		default:
			rules.applyCommand(kind, r, o)
		}
		if b.err != nil {
			return nil
		}
		if b.wantOutcomes {
			b.slab.detachSlices(o)
		}
	}
	return out
}

// isNewToBothStores reports whether neither store has applied the current entry. Only then can the rows be captured as
// of that entry.
func (b *base) isNewToBothStores() bool { return b.index > max(b.inState.Index, b.inKeys.Index) }

// readCommand decodes a command into the type that commandTable declares for its kind, and sets the outcome's Code.
func (b *base) readCommand(kind Kind, r *codec.Reader, o *Outcome) (c command, ok bool) {
	c = b.reused[kind]
	if c == nil {
		spec := &commandTable[kind]
		c = spec.newCommand()
		if spec.flags&reuseValue != 0 {
			b.reused[kind] = c
		}
	}
	if v, ok := c.(variant); ok {
		v.selectFormat(kind, b.level)
	}
	return c, b.decodeCommand(c, r, o)
}

// decodeCommand reads a command and sets the outcome's Code. It returns false if the command does not parse.
func (b *base) decodeCommand(c command, r *codec.Reader, o *Outcome) bool {
	c.decode(r, &b.names)
	o.Code = codeOf(r.Done())
	return o.Code == CodeOK
}
