package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

const renewStatements = "where the organisation's key is: sealmq renew. If that machine is offline, upload the " +
	"statements afterwards: sealmq org upload --ca COPY"

// describeRefusal sets the finding's evidence to the text of err, and its advice to the hint of err. If err has no
// hint, it uses advice.
func (f *Finding) describeRefusal(err error, advice string) {
	f.Evidence, f.Next = errorWithoutHint(err), advice
	if e, ok := errors.AsType[*client.Error](err); ok {
		f.Next = cmp.Or(e.Hint, advice)
	}
}

// explainCheck returns a finding for each problem that a rehearsed send to a mailbox has met. It leaves out the
// troubles in explained.
func explainCheck(c client.MailboxCheck, explained wire.Troubles) findings {
	e, troubles := new(explanation), c.Troubles&^explained
	keysExplained := explained&(wire.TroubleKeysEnding|wire.TroubleNoKeyRecord) != 0
	if c.Send != nil && !(keysExplained && errors.Is(c.Send, client.CodeNoKey)) {
		e.addCause("send_refused", true, "this client cannot seal messages for the mailbox", "").
			describeRefusal(c.Send, "compare the owner with the pins: sealmq trust ls")
	} else if troubles&wire.TroubleKeysEnding != 0 {
		e.addCause("keys_end", true, "the mailbox's keys expire soon", "sends fail within 10 days").
			advise("as the owner: sealmq mailbox create %s --ensure", c.Name)
	}
	if c.Unsigned != nil || troubles&wire.TroubleUnsigned != 0 {
		f := e.addCause("unsigned", true, "topics skip the mailbox, and senders refuse it",
			"the owner lacks a valid signed name or title")
		f.advise("as an operator: sealmq org status")
		if c.Unsigned != nil {
			f.describeRefusal(c.Unsigned, f.Next)
		}
		if blocked, is := errors.AsType[blockedOwnerError](c.Unsigned); is {
			f.advise("if its keys were replaced, take over the mailbox with the new file: sealmq mailbox reclaim "+
				"--yes. Otherwise, to bring %s back, see: sealmq service rm --help", blocked.owner)
		}
		f.Next += ". If nobody needs the mailbox or its messages, delete them: sealmq mailbox rm " + c.Name +
			". For a certified erasure, use sealmq mailbox erase instead"
	} else if !c.SignatureEnds.IsZero() || troubles&wire.TroubleSignatureEnding != 0 {
		f := e.addCause("signature_ending", true, "the owner's signed name or title expires soon",
			"senders refuse or skip the mailbox when the signature expires")
		f.advise(renewStatements)
		if !c.SignatureEnds.IsZero() {
			f.Evidence += " at " + formatTime(c.SignatureEnds.UnixMilli())
		}
	}
	if c.UnsignedKey != "" {
		e.addCause("key_unsigned", false, "the owner has a new key that the organisation has not signed",
			"senders seal to the key %s, which only its predecessor vouches for", c.UnsignedKey).advise(SettleSuccessor)
	}
	if troubles&wire.TroublePaused != 0 {
		e.addCause("sending_paused", true, "sending is paused", "sends are refused").
			advise("as the owner: sealmq mailbox set %s pause=none", c.Name)
	}
	if troubles&wire.TroubleFull != 0 {
		e.addCause("no_room", true, "there is no room, so sends are refused",
			"the mailbox, its owner's storage quota or the disk of a node is full").
			advise("as an operator: sealmq mailbox explain %s", c.Name)
	}
	if c.Receive != nil {
		e.addCause("keys_unusable", true, "this host cannot open new messages", "").
			describeRefusal(c.Receive, "restore a copy of the identity's directory")
	}
	for _, text := range c.Undone {
		e.addCause("choice_undone", true, "the cluster contradicts a security choice of the owner", "%s", text).
			advise("unless a restore explains this, find out who has changed the mailbox: sealmq audit ls")
	}
	return e.findings
}

// ExplainToSender is [Explain] for a client that may send to a mailbox, but not see its state.
func ExplainToSender(c client.MailboxCheck, own OwnName) []Finding {
	all := explainCheck(c, 0)
	all.checkOwnName(own)
	return all
}

// reportRehearsedSends adds one finding for each kind of problem that the rehearsed sends have met. The finding names
// the first affected mailbox, and counts the others.
func (d *diagnosis) reportRehearsedSends() {
	first, others := map[string]int{}, map[string]int{}
	for _, check := range d.Checks {
		surveyed := d.findSurveyed(check.Name)
		causes := slices.CompactFunc(explainCheck(check, surveyed), func(a, b Finding) bool { return a.ID == b.ID })
		for _, cause := range causes {
			if slices.Contains(surveyed.Names(), cause.ID) {
				continue
			}
			if _, again := first[cause.ID]; again {
				others[cause.ID]++
				continue
			}
			first[cause.ID] = len(d.findings)
			d.add(mailboxCheck, cause.ID, "%s: %s: %s", check.Name, cause.Summary, cause.Evidence).Next = cause.Next
		}
	}
	for id, n := range others {
		d.findings[first[id]].Evidence += fmt.Sprintf("; likewise %d more mailbox(es)", n)
	}
}

// findSurveyed returns the troubles that the survey lists for a mailbox.
func (d *diagnosis) findSurveyed(name string) wire.Troubles {
	if d.Troubled != nil {
		if i := slices.IndexFunc(d.Troubled.First, func(c client.Condition) bool { return c.Name == name }); i >= 0 {
			return d.Troubled.First[i].Troubles
		}
	}
	return 0
}

// describeSetup adds a mailbox as an example to a finding whose trouble has nothing to do with the stored messages.
func (d *diagnosis) describeSetup(f *Finding, mailbox string) {
	f.Evidence += ", such as " + mailbox
	f.advise("sealmq mailbox explain %s. To list all: sealmq mailbox ls --trouble %s", mailbox, f.Subject)
	if i := slices.IndexFunc(d.Checks, func(c client.MailboxCheck) bool { return c.Name == mailbox }); i >= 0 {
		for _, cause := range explainCheck(d.Checks[i], 0) {
			if cause.ID == f.Subject {
				f.Evidence += ": " + cause.Evidence
			}
		}
	}
}

// ownSubject is the subject of the findings about the name of the service that runs the diagnosis.
const ownSubject = "this service"

// checkOwnName reports that receivers refuse this service's signed name, or soon will.
func (all *findings) checkOwnName(n OwnName) {
	if n.Refused != nil {
		f := all.add(namesUnsigned, ownSubject, "")
		f.describeRefusal(n.Refused, renewStatements)
		f.Evidence = "receivers refuse its messages: " + f.Evidence
	} else if !n.Ends.IsZero() {
		all.add(statementsEnding, ownSubject, "receivers refuse its messages from %s on",
			formatTime(n.Ends.UnixMilli())).advise(renewStatements)
	}
}

// checkSenderNames reports the services that the nodes count as unsigned. A security audit has a fuller list.
func (d *diagnosis) checkSenderNames() {
	info := d.findMostCurrentNode()
	if info == nil || d.Security != nil && d.Security.Read {
		return
	}
	if c := info.SenderNames().Unsigned; c.Count > 0 {
		d.add(namesUnsigned, "names", "receivers refuse %d service(s) without a valid signed name, such as %s",
			c.Count, c.First).advise("sealmq org status")
	}
	if c := info.SenderNames().Ending; c.Count > 0 {
		d.add(statementsEnding, "", "the names of %d service(s) are overdue, such as %s", c.Count, c.First).
			advise(renewStatements)
	}
}
