package main

import "github.com/sealmq/sealmq/test/sim/overlay"

// fault is a bug that the Go client once had, or could have.
type fault struct {
	name    string
	symptom string // a regular expression for the violation that it must cause
	edits   []overlay.Edit
}

var faults = []fault{
	{"resumed-by-number", `secrecy: a message for ann\S+ is sealed to bob`, []overlay.Edit{{
		File: "client/client_resume.go",
		Old:  `if m.Digest() != digest {`,
		New:  `if false {`,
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
	{"recent-list-only", `copies: a publish has succeeded, but`, []overlay.Edit{{
		File: "client/topic_early.go",
		Old:  `fresh, err := c.listSubscribers(ctx, topic)`,
		New:  "fresh, err := recent, error(nil)\nif recent.names == nil { fresh, err = c.listSubscribers(ctx, topic) }",
	}}},
	{"early-copy-denied", `copies: a publish has failed with not_found`, []overlay.Edit{{
		File: "client/topic.go",
		Old:  `if len(results) == 0 {`,
		New:  `if len(listed.names) == 0 {`,
	}}},
	{"second-lookup-unchecked", `secrecy: a false owner of ann\S+moved`, []overlay.Edit{{
		File: "client/topic.go",
		Old:  `_, err := s.c.directory.CheckOwner(ctx, owner, mailbox)`,
		New:  `_, err := s.c.directory.CheckOwner(ctx, owner, mailbox); err = nil`,
	}, {
		File: "client/mailbox.go",
		Old:  `if err := b.pinOwner(ctx, next); err != nil {`,
		New:  `if err := b.pinOwner(ctx, next); err != nil && b.cachedView() == nil {`,
	}, {
		File: "client/mailbox.go",
		Old:  `if known.Signer != nil { // A node that stops`,
		New:  `if false { // A node that stops`,
	}}},
}
