package ops

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// AuditHead is the number and hash of an event. Its text form is NUMBER:HASH, and it can be the value of a flag.
type AuditHead struct {
	number uint64
	hash   [32]byte
}

func (h *AuditHead) Type() string { return "head" }

func (h *AuditHead) String() string {
	if h.number == 0 {
		return "0"
	}
	return fmt.Sprintf("%d:%x", h.number, h.hash)
}

func (h *AuditHead) Set(text string) (err error) {
	text = strings.TrimSpace(text)
	number, hash, _ := strings.Cut(text, ":")
	h.number, err = strconv.ParseUint(number, 10, 64)
	if text != "0" && (err != nil || h.number == 0 || !fillFromHex(h.hash[:], hash)) {
		return errors.New("a head must be a number, a colon and 64 hex digits")
	}
	return nil
}

// fillFromHex decodes hexadecimal text into dst, and reports whether it was valid and had exactly that length.
func fillFromHex(dst []byte, text string) bool {
	b, err := hex.DecodeString(text)
	copy(dst, b)
	return err == nil && len(b) == len(dst)
}

// AuditHeads has the heads of several chains: that of the audit log under 0, and those of the access records under the
// numbers of their mail groups. Its text form is a list such as 12:HASH,1/345:HASH,2/0, and it can be the value of a
// flag.
type AuditHeads map[uint16]AuditHead

func (all *AuditHeads) Type() string { return "head" }

func (all *AuditHeads) String() string {
	var texts []string
	for _, group := range slices.Sorted(maps.Keys(*all)) {
		text := new((*all)[group]).String()
		if group != 0 {
			text = fmt.Sprintf("%d/%s", group, text)
		}
		texts = append(texts, text)
	}
	return cmp.Or(strings.Join(texts, ","), "0")
}

func (all *AuditHeads) Set(text string) error {
	*all = AuditHeads{}
	for one := range strings.SplitSeq(strings.TrimSpace(text), ",") {
		var group uint64
		var head AuditHead
		if number, rest, ok := strings.Cut(one, "/"); ok {
			group, _ = strconv.ParseUint(number, 10, 16)
			if group == 0 || group == math.MaxUint16 {
				return errors.New("the head of access records must begin with the number of a mail group")
			}
			one = rest
		}
		if err := head.Set(one); err != nil {
			return err
		}
		if _, twice := (*all)[uint16(group)]; twice {
			return errors.New("the list has two heads of one chain")
		}
		(*all)[uint16(group)] = head
	}
	return nil
}

// HasAccess reports whether there is a head of access records.
func (all *AuditHeads) HasAccess() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(*all)), func(group uint16) bool { return group != 0 })
}

// AuditChain checks that events form an unbroken hash chain that includes a saved head.
type AuditChain struct {
	Saved AuditHead // a head that the chain must contain; zero for none

	last   AuditHead
	begun  bool
	events uint64
}

// Result describes the events that were checked.
func (c *AuditChain) Result() api.AuditVerified {
	return api.AuditVerified{
		Kind: "AuditVerified", First: c.last.number - c.events + 1, Last: c.last.number, Saved: c.Saved.number,
		Head: c.last.String(),
	}
}

// newBrokenChainError returns the integrity error audit_broken with a hint and a formatted message.
func newBrokenChainError(hint, format string, args ...any) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "audit_broken", Message: fmt.Sprintf(format, args...),
		Hint: hint}
}

const (
	changedHint = "keep this log as evidence, and compare it with another export"
	forkedHint  = "the head belongs to another cluster, the log was rewritten, or a restore or recover dropped its " +
		"newest events. To check:\nsealmq audit ls --act backup_restore,recover"
)

// moveTo makes h the chain's last position. It fails if h contradicts the saved head, or if the chain begins after
// that.
func (c *AuditChain) moveTo(h AuditHead) error {
	switch {
	case c.Saved.number == 0:
	case !c.begun && h.number > c.Saved.number:
		return newBrokenChainError("prepend the previous export, or use a later head",
			"the log begins after event %d, but the saved head is for event %d", h.number, c.Saved.number)
	case h.number == c.Saved.number && h != c.Saved:
		return newBrokenChainError(forkedHint, "event %d does not match the saved head", h.number)
	}
	c.last, c.begun = h, true
	return nil
}

// checkPosition returns an error unless the chain's last position is h. If the chain has not begun, it begins at h.
func (c *AuditChain) checkPosition(h AuditHead) error {
	switch {
	case !c.begun:
		return c.moveTo(h)
	case h.number != c.last.number:
		return newBrokenChainError(changedHint, "after event %d, events are missing or out of order", c.last.number)
	case h != c.last:
		return newBrokenChainError(changedHint, "the hash chain is broken after event %d", h.number)
	}
	return nil
}

// appendEvent advances the chain by an event, which must directly follow the last one.
func (c *AuditChain) appendEvent(e *admin.AuditEvent) error {
	if err := c.checkPosition(AuditHead{e.Number - 1, e.Previous}); err != nil {
		return err
	}
	c.events++
	return c.moveTo(AuditHead{e.Number, e.Hash})
}

// checkEnd returns an error unless the chain ends at h, and h is not before the saved head.
func (c *AuditChain) checkEnd(h AuditHead) error {
	if err := c.checkPosition(h); err != nil || h.number >= c.Saved.number {
		return err
	}
	return newBrokenChainError("this export is older than the head, or "+forkedHint,
		"the log ends with event %d, but the saved head is for event %d", h.number, c.Saved.number)
}

// addGroupToError adds the mail group to an error about its access records.
func addGroupToError(group uint16, err error) error {
	if e, ok := errors.AsType[*fail.Error](err); ok && group != 0 && e.Exit == fail.ExitIntegrity {
		e.Message = fmt.Sprintf("access records of group %d: %s", group, e.Message)
	}
	return err
}
