// Package exactness says whether a backup shows its cluster at one instant, and if not, why. Package
// broker/internal/backups explains how a backup becomes exact.
package exactness

// Code is [Exact], or the reason why a backup is not. Manifests and rows store the numbers.
type Code uint8

// The values of [Code]. A number that this version does not know counts as inexact.
const (
	Level   Code = 0
	Exact   Code = 1
	Leaders Code = 2
	Erasure Code = 3
	Disk    Code = 4
	Bodies  Code = 5
	Partial Code = 6
	Secrets Code = 7
)

var reasons = map[Code]struct{ name, text string }{
	Level:   {"level", "it was created below feature level 6"},
	Leaders: {"leaders", "the leaders of the groups changed, or did not respond in time"},
	Erasure: {"erasure", "it was too slow, and gave way to the removal of erased mailboxes or destroyed keys"},
	Disk:    {"disk", "the data retained for it would have filled a node's disk"},
	Bodies:  {"bodies", "some message bodies were unreadable, or were deleted from a nearly full disk"},
	Partial: {"partial", "it has some groups from an earlier backup"},
	Secrets: {"secrets", "its mailbox secrets have expired"},
}

// And combines the codes of two parts of a backup. The first reason prevails.
func (c Code) And(other Code) Code {
	if c == Exact {
		return other
	}
	return c
}

// Reason returns the name of the reason, as the protocol and JSON have it. It is empty only for [Exact].
func (c Code) Reason() string {
	if r, known := reasons[c]; known || c == Exact {
		return r.name
	}
	return "unknown"
}

// Explain returns a clause that describes the reason with a name.
func Explain(reason string) string {
	for _, r := range reasons {
		if r.name == reason {
			return r.text
		}
	}
	return "this version of SealMQ does not know the reason"
}
