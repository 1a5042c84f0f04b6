package org

import "time"

// endsSoon is how long before its end a statement in use should have been renewed.
const endsSoon = 60 * 24 * time.Hour

// EndsSoon reports whether a statement expires within 60 days, and is in the last third of its lifetime.
func (s *Statement) EndsSoon(now time.Time) bool {
	return s.Until.Sub(now) < min(endsSoon, s.Until.Sub(s.Issued)/3)
}

// Ownership is what an organisation says about the owner of a mailbox. Senders and health checks both go by it.
type Ownership struct {
	Name  Verdict
	Title *Statement // the result of [TitleOf]
}

// Titled reports whether the owner has an unexpired title.
func (o Ownership) Titled(now time.Time) bool { return o.Title != nil && now.Before(o.Title.Until) }

// Valid reports whether the owner has a signed name and an unexpired title.
func (o Ownership) Valid(now time.Time) bool { return o.Name.Signed != nil && o.Titled(now) }

// Lapsed reports whether the organisation has given a title that has stopped working: it has expired, or the owner's
// signed name has expired or is for another key. A stranger has no such title, and neither has a withdrawn owner.
func (o Ownership) Lapsed(now time.Time) bool {
	return o.Title != nil && !o.Valid(now) && (!o.Titled(now) || o.Name.Other || o.Name.EverSigned())
}

// EndingAt returns the earliest expiry of the statements that end soon, or zero if none does.
func (o Ownership) EndingAt(now time.Time) (first time.Time) {
	for _, s := range [...]*Statement{o.Name.Signed, o.Title} {
		if s != nil && s.EndsSoon(now) && (first.IsZero() || s.Until.Before(first)) {
			first = s.Until
		}
	}
	return first
}

// UsualLifetime is for how long a name is signed, unless its service is temporary or the organisation chooses a time.
const UsualLifetime = 365 * 24 * time.Hour

// IsTemporary reports whether a statement is for less than the usual time, and was never renewed. A short lifetime
// alone proves nothing, because renewals can keep one.
func (s *Statement) IsTemporary() bool {
	return s.Issued.Equal(s.Since) && s.Until.Sub(s.Issued) < UsualLifetime
}

// EndedAsPlanned reports whether the newest of the verified statements for a name was temporary, and has expired.
func EndedAsPlanned(all []*Statement, name string, now time.Time) bool {
	var newest *Statement
	for _, s := range all {
		if s.Kind == Name && s.Subject == name && (newest == nil || s.Issued.After(newest.Issued)) {
			newest = s
		}
	}
	return newest != nil && !now.Before(newest.Until) && newest.IsTemporary()
}
