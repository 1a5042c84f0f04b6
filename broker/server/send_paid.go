package server

import "time"

// payments remembers what the rates of a principal have counted lately, so that a repetition costs nothing: after a
// full or paused mailbox, a lost answer or a change of leaders. What is forgotten is counted again.
type payments struct {
	young, old map[paidKey]payment
	since      time.Time // when young began
}

const (
	// A generation ends after paidFor, or with paidMost payments. Two of them last no longer than a mailbox remembers
	// the id of a message, so the repetition of a stored message is a duplicate.
	paidFor  = 5 * time.Minute
	paidMost = 16 << 10
)

type paidKey struct {
	mailbox, id [16]byte
	of          uint8
}

// What an id names. A mailbox stores a session header or an imported message once, however often it comes.
const (
	paidMessage = iota
	paidSession
	paidImport // the id is the number at the source
)

type payment struct {
	bytes  int
	stored bool
}

// charge is something that rates count.
type charge struct {
	key      paidKey
	bytes    int
	repeated bool // it was let in on an earlier payment
}

// age ends the generations whose time is over.
func (p *payments) age(now time.Time) {
	switch age := now.Sub(p.since); {
	case p.young == nil || age >= 2*paidFor || age < 0:
		*p = payments{young: map[paidKey]payment{}, since: now}
	case age >= paidFor:
		*p = payments{map[paidKey]payment{}, p.young, p.since.Add(paidFor)}
	}
}

func (p *payments) get(key paidKey) (paid payment, ok bool) {
	if paid, ok = p.young[key]; !ok {
		paid, ok = p.old[key]
	}
	return paid, ok
}

// note remembers a payment, and keeps it for as long as its message is repeated without being stored.
func (p *payments) note(c charge, now time.Time) {
	paid, _ := p.get(c.key)
	if paid.stored {
		return
	}
	if _, have := p.young[c.key]; !have && len(p.young) >= paidMost {
		*p = payments{map[paidKey]payment{}, p.young, now}
	}
	p.young[c.key] = payment{bytes: max(paid.bytes, c.bytes)}
}

// redeem notes that the mailbox has a message, and reports whether that is paid for.
func (p *payments) redeem(c charge, duplicate bool) bool {
	in := p.young
	if _, ok := in[c.key]; !ok {
		in = p.old
	}
	paid, known := in[c.key]
	switch {
	case !known:
		return duplicate || !c.repeated
	case paid.stored && !duplicate: // stored a second time: the id is good for nothing more
		delete(p.young, c.key)
		delete(p.old, c.key)
		return false
	}
	in[c.key] = payment{paid.bytes, true}
	return true
}
