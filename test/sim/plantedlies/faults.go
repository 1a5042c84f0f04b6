package main

import "github.com/sealmq/sealmq/test/sim/overlay"

// fault is a bug that the Go client once had.
type fault struct {
	name    string
	symptom string // a regular expression for the violation that it must cause
	edits   []overlay.Edit
}

var faults = []fault{
	{"resumed-by-number", `secrecy: a message for ann\S+ is sealed to bob`, []overlay.Edit{{
		File: "client/client_resume.go",
		Old:  `if digest != "" && m.Digest() != digest {`,
		New:  `if digest != "" && false {`,
	}}},
	{"session-of-another-mailbox", `authenticity: a message for \S+ has opened in`, []overlay.Edit{{
		File: "client/reader.go",
		Old:  `if s.acceptedFor == *to {`,
		New:  `if true {`,
	}}},
	{"old-extension-is-consent", `settings: keys-last=ttl is signed`, []overlay.Edit{{
		File: "client/internal/mailboxkeys/choices.go",
		Old:  `known.Extends && !noted.Extension.IsOff()`,
		New:  `known.Extends`,
	}}},
}
