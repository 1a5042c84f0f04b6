package doctor

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
)

const (
	// spaceListed limits how many mailboxes FindSpaceUses looks at.
	spaceListed = 20_000
	// spaceNamed limits how many uses of space an explanation names.
	spaceNamed = 5
)

// spaceUse is the size of one kind of data in one mailbox.
type spaceUse struct {
	bytes        uint64
	what, remedy string
}

// FindSpaceUses finds out from a listing what uses the owner's storage quota. The listing has only the mailboxes that
// the caller may see, so the explanation reveals no others.
func (m *Mailbox) FindSpaceUses(listing iter.Seq2[client.Mailbox, error]) {
	m.addSpaceUses(&m.Shown)
	listed := 0
	for box, err := range listing {
		listed++
		if err != nil || listed > spaceListed {
			break // The explanation says how much it cannot account for.
		}
		if box.Owner == m.Shown.Owner && box.Name != m.Shown.Name {
			m.addSpaceUses(&box)
		}
	}
	slices.SortStableFunc(m.spaceUses, func(a, b spaceUse) int { return cmp.Compare(b.bytes, a.bytes) })
}

// addSpaceUses records how much of the owner's quota a mailbox uses for retained messages, uploads and other messages,
// each with advice on freeing it.
func (m *Mailbox) addSpaceUses(box *client.Mailbox) {
	add := func(bytes uint64, what, remedy string) {
		if bytes > 0 {
			m.spaceUses = append(m.spaceUses, spaceUse{bytes, what + " in " + box.Name, remedy})
		}
	}
	add(box.RetainedBytes, "retained messages", "retain less: sealmq mailbox set "+box.Name+" keep-bytes=SIZE")
	add(box.UploadBytes, "unfinished uploads", "discard abandoned uploads: sealmq upload ls "+box.Name)
	rest := box.Bytes - min(box.Bytes, box.RetainedBytes+box.UploadBytes)
	switch live := box.Ready + box.Leased + box.Behind; {
	case box.Dead > 0 && live+box.Parked == 0:
		add(rest, "dead letters", "requeue or discard dead letters: sealmq dead ls "+box.Name)
	case box.Dead > 0:
		add(rest, "messages and dead letters", "consume messages, and see: sealmq dead ls "+box.Name)
	case live == 0:
		add(rest, "delayed messages", "wait for them, or cancel some: sealmq scheduled ls "+box.Name)
	default:
		add(rest, "unacknowledged messages", "consume the messages in "+box.Name)
	}
}

// explainReachedQuota names the largest uses of the owner's quota, and advises on the first.
func (e *explanation) explainReachedQuota(quota uint64) {
	var named []string
	rest := quota
	for _, use := range e.spaceUses[:min(len(e.spaceUses), spaceNamed)] {
		named = append(named, human.Bytes(int64(use.bytes))+" of "+use.what)
		rest -= min(rest, use.bytes)
	}
	if rest > 0 {
		named = append(named, fmt.Sprintf("at least %s in other mailboxes", human.Bytes(int64(rest))))
	}
	remedy := "ask " + e.Shown.Owner + " to free space"
	if len(e.spaceUses) > 0 {
		remedy = e.spaceUses[0].remedy
	}
	e.addCause("quota", true, "the owner has reached its storage quota, so sends are refused",
		"%s has a quota of %s, and stores %s", e.Shown.Owner, human.Bytes(int64(quota)), strings.Join(named, ", ")).
		advise("%s, or as an operator: sealmq quota set %s SIZE", remedy, e.Shown.Owner)
}
