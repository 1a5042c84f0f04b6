package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/wire"
)

// checkMailboxes adds one finding for each kind of trouble that mailboxes have, with their number and an example. A
// single mailbox with several troubles gets one finding.
func (d *diagnosis) checkMailboxes() {
	if d.Troubled == nil {
		return
	}
	d.checkGrowing()
	counts := d.Troubled.Counts
	explained := counts[wire.TroubleNoReceiver] + counts[wire.TroubleNoProgress] + counts[wire.TroubleNoKey]
	described := map[string]int{} // the finding that is about one mailbox alone, by its name
	for _, trouble := range slices.Sorted(maps.Keys(counts)) {
		n := counts[trouble]
		if n == 0 || trouble == wire.TroubleTooOld && (n == explained || n == counts[wire.TroubleHandedBack]) ||
			trouble == wire.TroubleFull && n == uint64(len(d.Growing)) {
			continue
		}
		name := trouble.Names()[0]
		i := slices.IndexFunc(d.Troubled.First, func(c client.Condition) bool { return c.Troubles&trouble != 0 })
		if n == 1 && i >= 0 {
			if at, again := described[d.Troubled.First[i].Name]; again {
				d.findings[at].Evidence += "; it is also flagged as " + name
				if trouble == wire.TroubleFull && d.Troubled.First[i].QuotaReached() > 0 {
					d.findings[at].Evidence += ", because its owner has reached its storage quota"
				}
				continue
			}
			described[d.Troubled.First[i].Name] = len(d.findings)
		}
		f := d.add(mailboxesInTrouble, name, "%s mailbox(es)", formatCount(n))
		f.advise("sealmq mailbox ls --trouble %s --sort age", name)
		if i < 0 {
			continue
		}
		c := d.Troubled.First[i]
		if trouble == wire.TroubleFull && c.QuotaReached() > 0 {
			f.Evidence += "; the owner of " + c.Name + " has reached its storage quota"
			f.advise("sealmq mailbox explain %s", c.Name)
			continue
		}
		if trouble == wire.TroubleRateTooLow {
			f.Evidence += "; the backlog of " + c.Name + " may expire before its delivery-rate lets it be delivered"
			f.advise("sealmq mailbox explain %s", c.Name)
			continue
		}
		if trouble == wire.TroubleKeysEnding {
			f.Evidence += "; the keys of " + c.Name + " expire soon or are not valid, and then it refuses all sends"
			continue
		}
		if trouble&(signatureTroubles|wire.TroubleNoKeyRecord|wire.TroublePaused) != 0 {
			d.describeSetup(f, c.Name)
			continue
		}
		f.Evidence += fmt.Sprintf("; %s has %s ready, %s leased and %s dead-lettered, and the longest wait is %s",
			c.Name,
			formatCount(c.Ready), formatCount(c.Leased), formatCount(c.Dead), formatSpan(c.WaitedMillis))
		if n == 1 {
			f.advise("sealmq mailbox explain %s", c.Name)
		}
	}
}

// Mailbox holds the facts about one mailbox.
type Mailbox struct {
	client.Condition
	Shown      client.Mailbox
	Unreadable uint64 // messages whose keys are lost; known only to the owner
	Keys       client.PublishedKeys
	Scheduled  bool // some of the delayed messages were sent with a delay
	// HasNoRedrive means that the mailbox is an SQS FIFO queue, and is known to have no redrive policy.
	HasNoRedrive bool
	InClockHold  bool // known only if some messages are delayed

	Connections []admin.ConnectionInfo // of its receivers, the one with the most leases first

	RefusedSender *client.Error // why the failing message is not shown; known only to the owner

	LifeUnsigned bool // the owner's current key has not signed the mailbox's TTL

	Check   client.MailboxCheck
	OwnName OwnName

	spaceUses []spaceUse // of the owner's quota, the largest first
}

// LeasedMost is the maximum number of messages in one mailbox that can be leased at the same time.
const LeasedMost = 120_000

// explanation has the facts about one mailbox, and the findings that its explain methods have derived from them so far.
type explanation struct {
	*Mailbox
	findings
}

// Explain returns findings that explain why a mailbox's messages are waiting, why sends are refused, and why messages
// were deleted. A cause comes before its consequences.
func Explain(m *Mailbox) []Finding {
	e := &explanation{Mailbox: m}
	e.explainClockHold()
	e.explainWorkers()
	e.explainDeliveryLimits()
	e.explainHandedBack()
	e.explainHeldKeys()
	e.explainBlockers()
	e.explainGaps()
	e.explainFullOfHeld()
	e.explainIdledReceivers()
	e.explainReadyMessages()
	e.explainWaitingInOrder()
	e.explainUnreadyMessages()
	e.explainRefusedSends()
	e.explainRehearsedSend()
	if m.Shown.Expired+m.Shown.Dropped > 0 {
		e.addCause("removed", false, "messages were deleted unread",
			"%s expired, %s dropped because the mailbox was full",
			formatCount(m.Shown.Expired), formatCount(m.Shown.Dropped)).
			advise("check the TTL and the limits: sealmq mailbox show %s",
				m.Name)
	}
	return e.findings
}

// addCause adds a finding with formatted evidence, and returns it. The finding is a warning if troubles is true, and
// otherwise a note.
func (e *explanation) addCause(id string, troubles bool, summary, format string, args ...any) *Finding {
	k := Kind{ID: id, Severity: Note, Summary: summary}
	if troubles {
		k.Severity = Warning
	}
	return e.add(k, "", format, args...)
}

// setting returns the value of a setting of the mailbox, or 0 if the mailbox does not list it.
func (e *explanation) setting(which wire.Setting) uint64 {
	for _, s := range e.Shown.Settings {
		if s.Setting == which {
			return s.Value
		}
	}
	return 0
}

// explainHandedBack adds a finding about the oldest message that receivers keep returning without a failure. Nodes
// cannot tell why they do.
func (e *explanation) explainHandedBack() {
	seq, waited, attempts := e.HandedBack()
	if seq == 0 || e.sparesWorker() { // The leader hands back what that worker rejects.
		return
	}
	advice := "check the receiver's log. The receiver may be unable to open large, compressed or shared bodies, or " +
		"expired messages. To look at the messages without consuming them: sealmq peek %[1]s%[2]s"
	retries := e.adviseOnRetries()
	if e.takesReceipts() {
		retries = ""
		advice = "consume receipts with sealmq receipt recv %[1]s, and other messages with sealmq recv %[1]s. Each " +
			"returns the other kind, so use this mailbox only for receipts%[2]s"
	}
	deliveries := ""
	if attempts > 0 { // A refusal of an expired message is not counted.
		deliveries = " after " + formatCount(attempts) + " deliveries"
	}
	e.addCause("handed_back", e.Troubles&wire.TroubleHandedBack != 0,
		"a receiver cannot open a message, or its handler keeps postponing it",
		"message %d has waited for %s and is still being returned%s", seq, formatSpan(waited), deliveries).
		advise(advice, e.Name, retries)
}

// takesReceipts reports whether the mailbox is set up for receipts, which ordinary receivers do not read.
func (e *explanation) takesReceipts() bool {
	return wire.Opens(e.setting(wire.SettingOpens))&wire.OpensReceipts != 0
}

// explainReadyMessages adds a finding with the first reason why ready messages are not being delivered, if there is
// one.
func (e *explanation) explainReadyMessages() {
	late := e.Troubles&wire.TroubleTooOld != 0
	waits := fmt.Sprintf("%s ready; the longest wait is %s", formatCount(e.Ready), formatSpan(e.WaitedMillis))
	switch {
	case e.setting(wire.SettingPause)&wire.PauseReceiving != 0:
		e.addCause("receiving_paused", true, "receiving is paused", "%s", waits).
			advise("sealmq mailbox set %s pause=none", e.Name)
	case e.Unreadable > 0:
		e.addCause("keys_lost", true, "messages are sealed to keys that are lost", "%s message(s) cannot be opened",
			formatCount(e.Unreadable)).
			advise("if you find the lost identity's file, take over its keys: "+
				"sealmq mailbox reclaim --former-key FILE "+
				"--yes. Otherwise restore a copy of its keyring, or delete the messages: sealmq mailbox discard "+
				"%s", e.Name)
	case e.Keyless > 0:
		advice := "as %[1]s, on a host that has the keys: sealmq mailbox set %[2]s keys=cluster"
		if e.takesReceipts() {
			advice = "ordinary receivers do not get receipts: consume them with sealmq receipt recv %[2]s. " +
				"Otherwise, " + advice
		}
		e.addCause("no_key", true, "no receiver has the key", "%d receiver(s) cannot open %s of %s", e.Receivers,
			formatCount(e.Keyless), waits).
			advise(advice, e.Shown.Owner, e.Name)
	case e.Troubles&wire.TroubleNoProgress != 0:
		e.addCause("no_progress", true, "receivers get messages but acknowledge none", "no ack for %s; %s",
			formatSpan(e.QuietMillis), waits).
			advise("check the log of the receiving service%s. If its jobs hang, a restart alone repeats them: %s",
				locateReceivers(e.Connections), adviceOnHangs)
	case e.Ready == 0, e.waitsInStrictOrder(), e.isAtMaxLeased(), e.UsesWholeRate():
	case e.Leased >= LeasedMost:
		e.addCause("lease_limit", late, "the mailbox has reached its limit of leased messages", "%s", waits).
			advise("make receivers acknowledge sooner, or reduce their prefetch")
	case e.Receivers == 0:
		e.addCause("no_receiver", late, "no receiver is requesting messages", "%s", waits).Next = e.adviseReceiver()
	case e.hasOnlySilentReceivers():
	default:
		e.addCause("receivers_busy", late, "all receivers are busy and have reached their prefetch limit",
			"%d receiver(s); %s",
			e.Receivers, waits).
			advise("start more receivers. If such waits are normal: sealmq mailbox set %s target-age=TIME", e.Name)
	}
}

// adviseReceiver says who must receive. If no message has ever left the mailbox, a sender may have created it.
func (e *explanation) adviseReceiver() string {
	if e.takesReceipts() {
		return fmt.Sprintf("start the service %q, or save and remove the receipts on its host: sealmq receipt recv %s",
			e.Shown.Owner, e.Name)
	}
	next := fmt.Sprintf("start the service %q, which owns the mailbox. To list the messages: sealmq peek %s",
		e.Shown.Owner, e.Name)
	if e.Leased > 0 {
		next += ". If the service runs, it may be frozen: a worker whose heartbeats have stopped keeps its leases"
	}
	if e.Shown.NextSeq == e.Ready+1 {
		next += fmt.Sprintf(". If %q only sends, no other service can ever open these messages. Let the receiver "+
			"create the mailbox instead. First delete it with its messages: sealmq mailbox rm %s",
			e.Shown.Owner, e.Name)
	}
	return next
}

// explainUnreadyMessages adds findings about the messages that are failing, leased, delayed or dead letters.
func (e *explanation) explainUnreadyMessages() {
	if no := e.RefusedSender; no != nil {
		e.addCause("refused_sender", true, "the receiver refuses a sender", "message %d: %v", e.Seq, no.Err).
			advise("%s", cmp.Or(no.Hint, "compare the fingerprints: sealmq trust ls"))
	} else if e.Failures > 0 {
		e.addCause("failing", true, "a handler is failing or takes longer than its lease",
			"message %d has failed %d time(s) in %d deliveries and becomes a dead letter after %d failures",
			e.Seq, e.Failures, e.Attempts,
			e.setting(wire.SettingFailures)).
			advise("as %s, read the message's last error: sealmq peek %s %d. "+
				"If it has none, check the receiver's log, "+
				"also for a refused sender. If the handler needs more time: sealmq mailbox set %[2]s lease=TIME%[4]s",
				e.Shown.Owner, e.Name, e.Seq, e.adviseOnRetries())
	}
	if e.Leased > 0 {
		late := e.Troubles&wire.TroubleTooOld != 0 && e.HeldMillis > 0
		f := e.addCause("leased", late, "messages are leased to receivers", "%s leased", formatCount(e.Leased))
		f.advise("they are redelivered when their leases expire. If a worker's jobs hang, it keeps extending "+
			"them: %s", adviceOnHangs)
		if e.HeldMillis > 0 {
			f.Evidence += fmt.Sprintf("; %s holds message %d for another %s",
				cmp.Or(e.Holder, "a receiver that is not requesting more messages"), e.Seq, formatSpan(e.HeldMillis))
		}
	}
	if e.Delayed > 0 {
		f := e.addCause("delayed", false, "messages wait for a retry, or were sent with a delay", "%s delayed",
			formatCount(e.Delayed))
		f.advise("they wait for the backoff after a failure, or a receiver has postponed them. To retry them now: "+
			"sealmq mailbox retry %s --all", e.Name)
		if e.Scheduled {
			f.advise("sealmq scheduled ls %s lists the messages that were sent with a delay. To retry any others now: "+
				"sealmq mailbox retry %[1]s --all", e.Name)
		}
		if e.DueMillis > 0 {
			f.Evidence += "; the next is due in " + formatSpan(e.DueMillis)
		}
	}
	if e.Dead > 0 {
		advice := "sealmq dead ls %s. As %s, read the last error of one: sealmq dead show %[1]s NUMBER. " +
			"When its cause is fixed: sealmq dead requeue %[1]s --all"
		e.addCause("dead", true, "messages are in the dead-letter queue", "%s dead letter(s)", formatCount(e.Dead)).
			advise(advice, e.Name, e.Shown.Owner)
	}
}

// explainRehearsedSend adds the problems that a rehearsed send has met, except those that explainRefusedSends reports.
func (e *explanation) explainRehearsedSend() {
	explained := wire.TroublePaused | e.Troubles&wire.TroubleFull
	if e.Shown.RecordVersion == 0 || e.Keys.Misdated || e.Keys.Away {
		explained |= wire.TroubleKeysEnding
	}
	e.findings = append(e.findings, explainCheck(e.Check, explained)...)
	e.checkOwnName(e.OwnName)
	if e.Check.Err != nil {
		e.add(checkFailed, "sends", "%s", errorWithoutHint(e.Check.Err)).
			advise("try again: sealmq mailbox explain %s", e.Name)
	}
}

// explainRefusedSends adds findings about what affects senders: a pause, a full mailbox or quota, unfinished uploads,
// unsigned settings, and keys that are missing or expire.
func (e *explanation) explainRefusedSends() {
	if e.setting(wire.SettingPause)&wire.PauseSending != 0 {
		e.addCause("sending_paused", true, "sending is paused", "sends are refused").
			advise("sealmq mailbox set %s pause=none", e.Name)
	}
	grown := e.RefusedGrowth()
	if grown > 0 {
		e.explainRefusedGrowth(grown)
	}
	if quota := e.QuotaReached(); quota > 0 {
		e.explainReachedQuota(quota)
	} else if e.Troubles&wire.TroubleFull != 0 && grown == 0 {
		messages, limit := e.Ready+e.Leased+e.Delayed+e.Dead+e.Ordering().Behind, wire.SettingMaxMessages
		if most := e.setting(limit); most == 0 || messages < most {
			limit = wire.SettingMaxBytes
		}
		f := e.addCause("full", true, "the mailbox is full, so sends are refused", "%s message(s) use %s, with %v=%d",
			formatCount(messages), human.Bytes(int64(e.Bytes)), limit, e.setting(limit))
		f.advise("consume messages, or: sealmq mailbox set %s %v=MORE", e.Name, limit)
		if limit == wire.SettingMaxBytes && e.Shown.UploadBytes > 0 {
			f.Evidence = fmt.Sprintf("%s message(s) use %s and unfinished uploads use %s, with %v=%d",
				formatCount(messages),
				human.Bytes(int64(e.Bytes-min(e.Bytes, e.Shown.UploadBytes))), human.Bytes(int64(e.Shown.UploadBytes)),
				limit, e.setting(limit))
			f.advise("consume messages, discard uploads, or: sealmq mailbox set %s %v=MORE", e.Name, limit)
		}
	}
	if e.Shown.UploadBytes > 0 {
		e.addCause("uploads", false, "unfinished uploads use space",
			"%s in pieces of large messages that have not been completed",
			human.Bytes(int64(e.Shown.UploadBytes))).
			advise("sealmq upload ls %s; to delete one that its sender has abandoned: sealmq upload discard %[1]s "+
				"NUMBER --yes",
				e.Name)
	}
	if e.LifeUnsigned {
		e.addCause("life_unsigned", true, "new messages expire after 14 days",
			"the owner's key has not signed the TTL").
			advise("as %s: sealmq mailbox set %s ttl=TIME", e.Shown.Owner, e.Name)
	}
	if e.Keys.ExtensionUnsigned {
		chosen := wire.SettingValue{Setting: wire.SettingKeysLast, Value: e.setting(wire.SettingKeysLast)}
		e.addCause("keys_last_unsigned", true, "the mailbox's keys expire after 30 days",
			"the owner's key has not signed keys-last").
			advise("as %s: sealmq mailbox set %s keys-last=%s", e.Shown.Owner, e.Name, chosen.Text())
	}
	publish := fmt.Sprintf("start the service %s, or run as that service: sealmq mailbox create %s --ensure",
		e.Shown.Owner, e.Name)
	if e.Shown.RecordVersion == 0 {
		e.addCause("no_keys_published", true, "the mailbox cannot accept messages yet",
			"the owner has not published any keys").Next = publish
	} else if e.Keys.Misdated {
		e.addCause("keys_misdated", true, "a wrong clock has dated the mailbox's keys in the future",
			"sends can fail until %s", formatTime(e.Keys.From.UnixMilli())).
			advise("as %s, with a correct clock: sealmq mailbox create %s --ensure", e.Shown.Owner, e.Name)
	} else if e.Keys.Away {
		if e.setting(wire.SettingKeysLast) == wire.KeysLastDefault {
			publish += fmt.Sprintf("; to stay open for a year: sealmq mailbox set %s keys-last=1y", e.Name)
		}
		e.addCause("keys_end", true, "the mailbox's keys expire because the owner has not received for a long time",
			"sends fail from %s on",
			formatTime(e.Keys.Until.UnixMilli())).Next = publish
	}
}

// WithoutMailboxes deletes the findings that count or name unhealthy mailboxes.
func WithoutMailboxes(all []Finding) []Finding {
	return slices.DeleteFunc(all, func(f Finding) bool {
		return f.ID == mailboxesInTrouble.ID || f.ID == mailboxesGrowing.ID
	})
}
