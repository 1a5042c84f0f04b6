package ops

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/sys/sink"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
)

// AuditVerifier checks the audit log together with the access records of any number of mail groups.
type AuditVerifier struct {
	Saved AuditHeads // heads that the chains must contain
	// EventsOnly accepts a file without the lines that have heads. Only Saved can then show that it is truncated.
	EventsOnly bool

	chains map[uint16]*exportedChain
	torn   int // the number of a line that was cut off, until a resumed export continues behind it
}

// exportedChain is a chain as an export has it: in blocks, each of which ends with a head.
type exportedChain struct {
	AuditChain
	inBlock  uint64     // the events since the last head
	previous uint64     // the number of the last of them
	repeated bool       // one of them was in an earlier block
	recent   [][32]byte // the hashes of the events up to the last one; at least the repeatable ones
}

// ensureChain returns the chain of a group, which it creates if necessary. Group 0 is the audit log.
func (v *AuditVerifier) ensureChain(group uint16) *exportedChain {
	if v.chains == nil {
		v.chains = map[uint16]*exportedChain{}
	}
	if v.chains[group] == nil {
		v.chains[group] = &exportedChain{AuditChain: AuditChain{Saved: v.Saved[group]}}
	}
	return v.chains[group]
}

// Result describes the events that were checked.
func (v *AuditVerifier) Result() api.AuditVerified {
	d, heads := v.ensureChain(0).Result(), AuditHeads{}
	for _, group := range slices.Sorted(maps.Keys(v.chains)) {
		heads[group] = v.chains[group].last
		if group != 0 {
			r := v.chains[group].Result()
			d.Access = append(d.Access, api.AccessVerified{Group: group, First: r.First, Last: r.Last, Saved: r.Saved})
		}
	}
	d.Head = heads.String()
	return d
}

// VerifyCluster checks the chains of a cluster.
func (v *AuditVerifier) VerifyCluster(ctx context.Context, readers []*AuditReader) error {
	for _, r := range readers {
		if err := r.Verify(ctx, &v.ensureChain(r.group).AuditChain); err != nil {
			return addGroupToError(r.group, err)
		}
	}
	return v.checkSavedHeads()
}

// checkSavedHeads checks that every saved head was found.
func (v *AuditVerifier) checkSavedHeads() error {
	for _, group := range slices.Sorted(maps.Keys(v.Saved)) {
		if c := v.ensureChain(group); v.Saved[group].number > 0 {
			if err := c.checkEnd(c.last); err != nil {
				return addGroupToError(group, err)
			}
		}
	}
	return nil
}

// VerifyExport checks an export file, or several exports concatenated in order.
func (v *AuditVerifier) VerifyExport(file io.Reader) error {
	lines := bufio.NewScanner(textfile.NewReader(file))
	for n := 1; lines.Scan(); n++ {
		line, _ := textfile.CutMark(lines.Bytes()) // Each of several exports may have one.
		if line = bytes.Trim(line, " \t\r"); len(line) > 0 {
			if err := v.verifyLine(n, line); err != nil {
				return err
			}
		}
	}
	if err := lines.Err(); err != nil && !errors.Is(err, bufio.ErrTooLong) {
		return err
	} else if err != nil || len(v.chains) == 0 || v.torn > 0 || !v.isComplete() {
		return newBrokenChainError(unmodifiedHint+". For a copy without the AuditHead lines, add --events-only",
			"the file does not end with a head: it is truncated or is not an audit log export")
	}
	return v.checkSavedHeads()
}

// isComplete reports whether every chain ends with a head: one in the file, or the saved one.
func (v *AuditVerifier) isComplete() bool {
	for _, c := range v.chains {
		if c.inBlock > 0 && c.last != c.Saved && !v.EventsOnly {
			return false
		}
	}
	return true
}

// maxRepeatedEvents is how far back an export can repeat events. No line of an event is shorter than 128 bytes.
const maxRepeatedEvents = sink.RepeatBytes / 128

const unmodifiedHint = "verify the unmodified output of \"sealmq audit export\""

// verifyLine checks line n of an export, and adds its event or head to the chain of its group. It tolerates a line that
// was cut off if a resumed export follows.
func (v *AuditVerifier) verifyLine(n int, line []byte) error {
	var end api.AuditHead
	var head AuditHead
	err := json.Unmarshal(line, &end)
	switch isHead := end.Kind == api.AuditHeadKind; {
	case err != nil && isTorn(line):
		v.torn = n
		return nil
	case isHead && end.Version == api.AuditFileVersion && v.torn > 0:
		return newBrokenChainError(unmodifiedHint, "line %d is not a valid line of an audit log export", v.torn)
	case end.Kind == api.AuditEventKind, end.Kind == api.AccessRecordKind:
		e, ok := parseAuditEvent(line)
		if !ok {
			return newBrokenChainError(changedHint, "line %d was changed: it does not match its hash", n)
		}
		return addGroupToError(end.Group, v.ensureChain(end.Group).addEvent(&e))
	case isHead && end.Version > api.AuditStreamVersion:
		return newBrokenChainError("use a newer version of sealmq",
			"the export has the unsupported format version %d", end.Version)
	case err != nil, !isHead, head.Set(end.Head) != nil, !isLineOf(line, end), end.Version < api.AuditFileVersion:
		return newBrokenChainError(unmodifiedHint, "line %d is not a valid line of an audit log export", n)
	}
	v.torn = 0
	return addGroupToError(end.Group, v.ensureChain(end.Group).endBlock(&end, head))
}

// isTorn reports whether a line is an incomplete JSON object, as a crash or a full disk leaves it. Such a line is
// skipped, so the chain is broken unless the export has repeated it.
func isTorn(line []byte) bool {
	return line[0] == '{' &&
		json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage)) == io.ErrUnexpectedEOF
}

// hasRecentEvent reports whether the event with this number and hash is among the latest ones of the chain.
func (c *exportedChain) hasRecentEvent(h AuditHead) bool {
	back := c.last.number - h.number
	return h.number <= c.last.number && back < uint64(len(c.recent)) && c.recent[len(c.recent)-1-int(back)] == h.hash
}

// addEvent adds an event. An export that has resumed after a crash repeats its last block, finished or not.
// After a rotation, it can repeat several blocks.
func (c *exportedChain) addEvent(e *admin.AuditEvent) error {
	if e.Number <= c.previous {
		c.inBlock = 0
	}
	c.previous = e.Number
	c.inBlock++
	if (c.inBlock == 1 || c.repeated) && c.hasRecentEvent(AuditHead{e.Number, e.Hash}) {
		c.repeated = true
		return nil
	}
	if len(c.recent) == 0 {
		c.recent = append(c.recent, e.Previous) // An empty block may have this head.
	}
	c.recent = append(c.recent, e.Hash)
	if len(c.recent) > 2*maxRepeatedEvents {
		c.recent = c.recent[maxRepeatedEvents:]
	}
	return c.appendEvent(e)
}

// endBlock checks the line that ends a block: its count of events and its head must match the block. It then begins the
// next block.
func (c *exportedChain) endBlock(end *api.AuditHead, head AuditHead) error {
	events, repeated := c.inBlock, c.repeated
	c.inBlock, c.repeated = 0, false
	switch {
	case repeated && end.Version == api.AuditFileVersion:
		return newBrokenChainError(changedHint, "after event %d, events are missing or out of order", c.last.number)
	case end.Events != events:
		return newBrokenChainError(changedHint, "the export was written with %d events, but contains %d", end.Events,
			events)
	case end.Version == api.AuditStreamVersion && (repeated || events == 0) && c.hasRecentEvent(head):
		return nil
	}
	return c.checkPosition(head)
}

// parseAuditEvent reads a line, and refuses it unless it says exactly what was hashed: a second "by", which another
// program might prefer, is a change.
func parseAuditEvent(line []byte) (e admin.AuditEvent, ok bool) {
	var d api.AuditEvent
	if json.Unmarshal(line, &d) != nil || d.Number == 0 {
		return e, false
	}
	e = admin.AuditEvent{Number: d.Number, By: d.By, Act: d.Act, Subject: d.Subject, Count: d.Count, Detail: d.Detail}
	e.Time, _ = time.Parse(time.RFC3339, d.Time) // what does not parse is written differently below
	fillFromHex(e.Mailbox[:], d.MailboxHash)
	fillFromHex(e.Previous[:], d.Previous)
	said := audit.Event{Number: e.Number, TimeMillis: e.Time.UnixMilli(), Previous: e.Previous, Act: audit.Act{
		Principal: e.By, Kind: e.Act, Subject: e.Subject, Mailbox: e.Mailbox, Count: e.Count, Detail: e.Detail,
	}}
	event := said.Append(nil)
	e.Hash = audit.Hash(event)
	hashed, err := audit.Parse(event)
	return e, err == nil && hashed == said && isLineOf(line, api.AuditLineOf(d.Group, &e))
}

// isLineOf reports whether a line has exactly the members of d, in any order and with any escapes.
func isLineOf(line []byte, d any) bool {
	written := api.Marshal(d)
	if bytes.Equal(line, bytes.TrimSpace(written)) {
		return true
	}
	got := membersOf(line)
	return got != nil && utf8.Valid(line) && maps.Equal(got, membersOf(written))
}

// membersOf returns the members of an object of strings and numbers, or nil for anything else, and if a name repeats.
func membersOf(object []byte) map[string]json.Token {
	tokens := json.NewDecoder(bytes.NewReader(object))
	tokens.UseNumber()
	if first, _ := tokens.Token(); first != json.Delim('{') {
		return nil
	}
	members := map[string]json.Token{}
	for tokens.More() {
		token, _ := tokens.Token()
		name, isName := token.(string)
		value, err := tokens.Token()
		if _, nested := value.(json.Delim); !isName || err != nil || value == nil || nested || members[name] != nil {
			return nil
		}
		members[name] = value
	}
	return members
}
