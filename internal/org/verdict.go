package org

import (
	"slices"
	"time"
)

// Overlap is how long after an identity has got a new key messages may still be stored under the old one: its hosts
// need time to get it.
const Overlap = 24 * time.Hour

// UnknownSince is the beginning of a name that was signed only for the messages that its key had stored before. Such a
// name has expired when it is signed, and is never renewed.
var UnknownSince = time.UnixMilli(1)

// Verdict is what an organisation's statements say about a name with a key.
type Verdict struct {
	// Signed is the statement for the key, or for a key that has signed it as its successor. It is nil if there is no
	// such statement, if that has expired, or if the organisation has since signed another key.
	Signed *Statement
	// If the key was signed in the past only, Since is when that began, and the statement counts for the messages that
	// were stored by Until.
	Since, Until time.Time
	// Other is true if the newest statement for the name is for another key.
	Other bool
	// Retired is true if the statements came with a [RetiredNote]. [Judge] does not set it.
	Retired bool
}

// Judge returns the verdict of verified statements on a name. keys are the key that claims the name, and the keys that
// have signed it as their successor.
func Judge(all []*Statement, name string, keys [][32]byte, now time.Time) (v Verdict) {
	var own, other *Statement
	for _, s := range all {
		switch {
		case s.Kind != Name || s.Subject != name:
		case slices.Contains(keys, s.Key):
			if own == nil || s.Since.After(own.Since) || s.Since.Equal(own.Since) && s.Until.After(own.Until) {
				own = s
			}
		case other == nil || s.Since.After(other.Since):
			other = s
		}
	}
	v.Other = other != nil && (own == nil || other.Since.After(own.Since))
	switch {
	case own == nil:
	case !v.Other && own.ValidAt(now):
		v.Signed = own
	default:
		v.Since, v.Until = own.Since, withOverlap(firstAfter(all, name, own.Since), own.CoversUntil())
	}
	return v
}

// SignsKey reports whether the statement is for this very key, and not for a predecessor. Until it is, the
// organisation may choose among several successors, so a client must not rely on statements that it remembers.
func (v Verdict) SignsKey(key [32]byte) bool { return v.Signed != nil && v.Signed.Key == key }

// EverSigned reports whether the organisation signs the key, or did so in the past.
func (v Verdict) EverSigned() bool { return v.Signed != nil || !v.Until.IsZero() }

// firstAfter returns when the organisation first signed a key for a name after a time.
func firstAfter(all []*Statement, name string, after time.Time) (first time.Time) {
	for _, s := range all {
		if s.Kind == Name && s.Subject == name && s.Since.After(after) && (first.IsZero() || s.Since.Before(first)) {
			first = s.Since
		}
	}
	return first
}

// TitleOf returns the verified title that lets a name own a mailbox for longest, or nil. It may have expired.
func TitleOf(all []*Statement, name, mailbox string) (title *Statement) {
	for _, s := range all {
		if s.Entitles(name, mailbox) && s.Ended.IsZero() && (title == nil || s.Until.After(title.Until)) {
			title = s
		}
	}
	return title
}
