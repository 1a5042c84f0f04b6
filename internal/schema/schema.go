// Package schema declares the mailbox settings, and the limits and name patterns that clients and nodes share.
//
// A setting is one row of [Settings]. The parser, the help, the console, the HTTP API and the nodes read that row at
// run time. "make generate" derives the rest: the constants of packages wire and machine, the tables of the Node.js
// client and the Python package, and the reference pages.
//
// The package imports only the standard library, so that every other package can use it.
package schema

import (
	"cmp"
	"slices"
)

// A Setting declares a mailbox setting. Its value is a number, and 0 stands for Default.
type Setting struct {
	Number  uint8  // identifies it in the protocol and in stored rows
	Const   string // the name of the generated Go constant
	Name    string // what users type
	OldName string // the name in JSON and audit events, if it differs; input accepts it too
	Level   uint8  // the feature level that a cluster needs for it

	Kind     Kind
	Min, Max uint64  // the range of a Duration, a Count, a Size or a Rate
	Default  uint64  // for these kinds, a default of 0 is spelled "none"
	Values   []Value // of a Choice by number, or of Flags by bit
	// ClientDefault is what a new mailbox has and what the word "default" selects, if that differs from Default.
	ClientDefault uint64

	OwnerOnly bool // the manage permission is not enough to change it

	Group   string // one of Groups
	Help    string // one or two sentences, without the range and OwnerOnly
	Details string // further sentences, for which a form has no room
	Warning string // what a change can destroy; the console asks for a confirmation
}

// Kind says how the value of a setting is read and printed.
type Kind uint8

// The kinds of settings.
const (
	Duration Kind = iota + 1 // milliseconds
	Count                    // a plain number
	Size                     // bytes
	Choice                   // one of Values; the first has the value 0
	Flags                    // any of Values
	Rate                     // messages per hour
)

// A Value is a named value of a setting.
type Value struct {
	Word       string // what users type
	Const, Doc string // the generated Go constant, if any, and its comment
	Level      uint8  // the feature level that it needs, if that is above the setting's
	OutputOnly bool   // users cannot choose it
}

// ByNumber returns the setting with a number.
func ByNumber(number uint8) (s Setting, ok bool) {
	for i := range Settings {
		if Settings[i].Number == number {
			return Settings[i], true
		}
	}
	return Setting{}, false
}

// ByName returns the setting with a name or an old name.
func ByName(name string) (s Setting, ok bool) {
	for _, s := range Settings {
		if name == s.Name || name == s.OutputName() {
			return s, true
		}
	}
	return Setting{}, false
}

// InGroup returns the settings of one of [Groups].
func InGroup(group string) []Setting {
	return slices.DeleteFunc(slices.Clone(Settings), func(s Setting) bool { return s.Group != group })
}

// OutputName returns the name that JSON and audit events use.
func (s Setting) OutputName() string { return cmp.Or(s.OldName, s.Name) }

// Bounds returns the lowest and the highest valid value, apart from 0.
func (s Setting) Bounds() (lowest, highest uint64) {
	switch s.Kind {
	case Choice:
		return 1, uint64(len(s.Values)) - 1
	case Flags:
		return 1, 1<<len(s.Values) - 1
	}
	return s.Min, s.Max
}

// LevelFor returns the feature level that a cluster needs to accept a value.
func (s Setting) LevelFor(value uint64) uint8 {
	level := s.Level
	for i, v := range s.Values {
		if s.Kind == Choice && value == uint64(i) || s.Kind == Flags && value&(1<<i) != 0 {
			level = max(level, v.Level)
		}
	}
	return level
}

// IsReported reports whether a node lists the setting when a mailbox has this value. Settings above level 4 are left
// out while they have their default, because clients that do not know them would show them by number.
func (s Setting) IsReported(value uint64) bool { return s.Level <= 4 || value != s.Default }
