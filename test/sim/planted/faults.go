package main

import "github.com/sealmq/sealmq/test/sim/overlay"

// A fault is a bug that the simulator should find, written as edits of today's code.
type fault struct {
	name string
	// fixedIn is the commit that fixed the bug. It is empty for a synthetic fault, which SealMQ never had.
	fixedIn string
	// symptom is a regular expression for the failures that the bug can cause. No other failure counts.
	symptom string
	edits   []overlay.Edit
	// profile is that of all schedules. If it is empty, each seed selects one.
	profile string
	// elusive says why the simulator is known to miss the bug. Such a fault runs only if it is named.
	elusive string
}

// replace returns the edits of a fault that changes one place.
func replace(file, old, new string) []overlay.Edit {
	return []overlay.Edit{{File: file, Old: old, New: new}}
}

// lostWrite matches the consequences of a power cut that takes back an acknowledged write. If the nodes notice that a
// journal is shorter than it was, a node exits before the model sees a loss.
const lostWrite = "is not lost|is lost|acknowledged message is not delivered again|stored once|outdated copy"

// faults lists the planted faults. When a change to the code makes TestEditsApply fail, rewrite the edit so that it
// brings the same bug back.
var faults = []fault{
	{
		// A voter that missed the promotion of a new replica refuses to vote for it, so a majority elects no leader.
		name: "unelectable-majority", fixedIn: "11fad394",
		symptom: "no progress within",
		edits: replace("raftlog/failover.go", "return ok && (lastTerm > term ||",
			"return false && ok && (lastTerm > term ||"),
	},
	{
		// Clocks that are ahead at a start expire messages at once, and the cluster's time never goes back.
		name: "clock-jump", fixedIn: "7bd63bfc",
		symptom: "is not lost|is lost|before it is due|counts of a mailbox|clock_skew",
		edits: []overlay.Edit{
			{File: "broker/node/group_time.go", Old: "\tcase confirming:", New: "\tcase true:\n\tcase confirming:"},
			{File: "broker/node/clock.go", Old: "\tn.clock.stepIfFarOff()\n", New: "\n"},
		},
	},
	{
		// After `id rekey`, the mailbox's TTL keeps the former key's signature, and senders fall back to 14 days.
		name: "ttl-after-rekey", fixedIn: "3dfdbb12",
		symptom: "whole TTL|ignore the TTL",
		edits: []overlay.Edit{
			{File: "client/internal/mailboxkeys/signatures.go", Old: "if !known.StaleTTL || !k.Owns(known) {",
				New: "if true {"},
			{File: "client/internal/mailboxkeys/view.go", Old: "ttl = v.formerTTL(signed)", New: "ttl = 0"},
		},
	},
	{
		// A reseed deletes the node's relocated bodies before another node has given them back.
		name: "only-copy-reseed", fixedIn: "6a935735",
		symptom: "that it had before",
		edits:   replace("broker/node/snapshot_install.go", "if n.dir.Staging().NeedsSalvage() {", "if false {"),
	},
	{
		// Relocation deletes the bodies that are relocated already, and then copies them again.
		name: "only-copy-relocation", fixedIn: "b5dea128",
		elusive: "the copy is missing only for a moment, and only after a rare kind of snapshot transfer",
		symptom: "that it had before|lacks \\d+ bodies|body is (missing|unreadable)",
		edits: []overlay.Edit{
			{File: "broker/internal/bodies/relocate_copy.go", Old: "some := g.hasAnyRelocated(live)", New: `
				some := g.hasAnyRelocated(live)
				for i := 0; some && i < len(live); i++ {
					if _, err := g.readBodyFromLog(&live[i].Address); err == nil {
						continue
					}
					if _, err := g.fetchBody(&live[i].Address); err != nil {
						return []uint64{live[i].Index}, nil
					}
				}
				if some {
					some = false
					if err := g.stores.DropBodies(g.id, live); err != nil {
						return nil, err
					}
				}`},
			{File: "storage/bodies.go", Old: "// RelocatedBytes returns", New: `
				func (s *Stores) DropBodies(group uint16, live []Placed) error {
					for i := range live {
						k := bodyKey(nil, group, tableBody, &live[i].Address)
						if err := s.dbs[Bodies].Delete(k, pebble.NoSync); err != nil {
							return err
						}
					}
					return nil
				}
				// RelocatedBytes returns`},
		},
	},
	{
		// The journal answers a request first, and syncs afterwards.
		name: "ack-before-fsync", symptom: lostWrite,
		edits: []overlay.Edit{
			{File: "raftlog/journal/writer.go", Old: "if err := w.active.file.SyncData(); err != nil {",
				New: "if err := error(nil); err != nil {"},
			{File: "raftlog/journal/writer.go", Old: "\tw.answerAccepted()\n",
				New: "w.answerAccepted(); if err := w.active.file.SyncData(); err != nil { w.j.fail(err) }\n"},
			{File: "raftlog/journal/writer.go", Old: "func (w *writer) writeMark() error {",
				New: "func (w *writer) writeMark() error { w.active.file.SyncData()"},
			{File: "raftlog/journal/segment_roll.go", Old: "c := closedSegment{number: a.number,",
				New: "a.file.SyncData(); c := closedSegment{number: a.number,"},
		},
	},
	{
		// A follower acknowledges entries while its disk is still writing them.
		name: "follower-acks-early", symptom: lostWrite,
		edits: replace("raftlog/transport.go", "case last > 0 && !t.logs.unsynced.awaitDurable(last, gone):",
			"case false:"),
	},
	{
		// The name of a new journal segment is not synced.
		name: "directory-not-synced", symptom: lostWrite + "|segment is missing",
		edits: replace("raftlog/journal/fs.go", "if err := o.FS.SyncDir(o.Dir); err != nil {",
			"if err := error(nil); err != nil {"),
	},
	{
		// Messages that are handled beside a poison message are dead-lettered with it.
		name: "poison-kills-others", fixedIn: "1d1c0430",
		symptom: "dead letter only for|failures count rejects",
		edits: replace("broker/machine/level.go", "= 4 // an expired lease counts",
			"= 5 // an expired lease counts"),
	},
	{
		// A requeued dead letter is deleted when dead-keep ends, whatever its own TTL is.
		name: "requeue-loses-ttl", fixedIn: "0e8598b4",
		symptom: "whole TTL|is not lost|counts of a mailbox",
		edits: replace("broker/server/handle_messages.go",
			"machine.Requeue{Principal: r.principal, Mailbox: id, Ranges: ranges, SealedMinutes: sealed}",
			"machine.Move{Principal: r.principal, Mailbox: id, To: machine.MoveReady, Ranges: ranges}"),
	},
	{
		// A message that its receiver handed back vanishes when it expires, instead of becoming a dead letter.
		name: "returned-message-vanishes", fixedIn: "0e8598b4",
		symptom: "is not lost|counts of a mailbox",
		edits:   replace("broker/machine/transition.go", "return t.level >= levelDeadExpiry &&", "return false &&"),
	},
	{
		// An import into a mailbox with overflow=drop-oldest evicts its own messages, and reports them as stored.
		name: "import-drops-messages", fixedIn: "ec4c64fa",
		symptom: "is not lost|counts of a mailbox|messages were dropped",
		edits:   replace("broker/machine/capacity.go", "!(c.imported && rows.level >= levelWholeImport)", "true"),
	},
	{
		// An idle node never compacts bodies/, so the bodies of consumed messages stay on its disk.
		name: "bodies-stay", fixedIn: "0919207f",
		symptom: "bytes in bodies",
		edits: []overlay.Edit{
			{File: "storage/shrink.go", Old: "if !worth ||", New: "if k != State || !worth ||"},
			{File: "broker/node/idle.go", Old: "|| sweptNow != swept {", New: "|| false && sweptNow != swept {"},
		},
	},
	{
		// After an outage of five minutes, a sender's younger messages overtake its older ones.
		name: "order-after-outage", fixedIn: "68fe854c",
		symptom: "stored in order",
		edits:   replace("client/sender_retry.go", "if why.reseal || s.sealedLongAgo() {", "if why.reseal {"),
	},
	{
		// A mailbox refuses sends, and its explanation does not say why.
		name: "unexplained-pause", symptom: "but explain says",
		edits: replace("manage/doctor/mailbox.go", "if e.setting(wire.SettingPause)&wire.PauseSending != 0 {",
			"if false {"),
	},
	{
		// A replay silently skips the messages that retention has removed.
		name: "replay-skips", symptom: "has passed over",
		edits: replace("broker/server/handle_browse.go", "return max(at, complete) < min(seq, oldest) }",
			"return false }"),
	},
	{
		// A node deletes a group as soon as the layout moves it away, without asking the group's leader.
		name: "drop-unconfirmed", symptom: "in which it is a voter",
		edits: []overlay.Edit{
			{File: "broker/internal/membership/placer.go",
				Old: "switch wanted := p.roster.Placement(g.ID()).Has(p.o.Self); {",
				New: `at := p.roster.Placement(g.ID())
				switch wanted := at.Has(p.o.Self) && !slices.Contains(at.Leaving, p.o.Self); {`},
			{File: "broker/internal/membership/placer.go", Old: "return err == nil && !c.Listed",
				New: "return true || err == nil && !c.Listed"},
		},
	},
	{
		// A backup reads the bodies that are live by then, instead of those of its point, and calls itself exact.
		name: "backup-late-bodies", symptom: "an exact backup lacks",
		edits: replace("broker/internal/bodies/export.go", "return walk.Next(rows)",
			"_ = rows; return e.group.nextLive(walk)"),
	},
	{
		// The groups of a backup take their points one after another.
		name: "backup-uncut", symptom: "an exact backup lacks the job",
		edits: []overlay.Edit{
			{File: "broker/internal/backups/cut.go", Old: "return e.o.PointTimeout / cutShare", New: "return 0"},
			{File: "broker/internal/backups/cut.go", Old: "\tinsists :=",
				New: "\tif w.exactness = exactness.Exact; true {\n\t\treturn w.openSources(ctx)\n\t}\n\tinsists :="},
			{File: "broker/internal/backups/runner.go", Old: "g.CommitPoint(ctx, point)",
				New: "time.Sleep(time.Duration(group) * fastPoll); g.CommitPoint(ctx, point)"},
		},
	},
	{
		// A new replica gets its vote when it has the rows, while it still fetches the bodies.
		name: "vote-before-bodies", symptom: "before it has all bodies",
		elusive: "it shows only while a new replica has its rows and still lacks bodies",
		edits:   replace("broker/node/replica_status.go", "hasBodies = mail.bodies.HasObtainableBodies", ""),
	},
	{
		// After an owner was replaced, running senders go on sealing to the keys that it has lost.
		name: "outdated-epoch", fixedIn: "cfd3d589", profile: "months",
		symptom: "opens for its owner.*no_key",
		edits:   replace("broker/server/send_outdated.go", "item.Header.Epoch < u.terms.firstEpoch", "false"),
	},
	{
		// After a long TTL has changed, the sends of running programs fail, or expire early.
		name: "outdated-ttl", fixedIn: "cfd3d589", profile: "months",
		symptom: "cannot send.*clock_skew|only until",
		edits: []overlay.Edit{
			{File: "broker/server/send_outdated.go", Old: "if !isLong && !terms.longTTL {", New: "if true {"},
			{File: "client/send_failure.go", Old: "TTL has changed\n\t\td.retry, d.repair = retryNow, repairResolve",
				New: "\nd.retry = retryNow"},
		},
	},
	{
		// A host with a replaced key sends messages that receivers refuse.
		name: "outdated-sender", fixedIn: "cfd3d589", profile: "months",
		symptom: "opens for its owner.*key_changed",
		edits:   replace("client/internal/names/self.go", "if !v.Other || v.Until.IsZero() {", "if true {"),
	},
	{
		// A new mailbox closes after 30 idle days.
		name: "quiet-mailbox-closes", fixedIn: "bed7b1e7", profile: "months",
		symptom: "a quiet mailbox stays open",
		edits: replace("client/internal/mailboxkeys/extension.go", "return !slices.Contains(settings, keysOnHosts) &&",
			"return false && !slices.Contains(settings, keysOnHosts) &&"),
	},
	{
		// The replacement of an identity overwrites the only keys of the waiting messages.
		name: "keyring-overwritten", fixedIn: "75843079", profile: "months",
		symptom: "opens with its former key",
		edits:   replace("broker/server/keyrings.go", "if row.Version > 0 && !isKept &&", "if false && !isKept &&"),
	},
	{
		// A stolen key is only blocked, so an unblock or a restore brings it back.
		name: "stolen-key-returns", fixedIn: "6a95a06e", profile: "months",
		symptom: "a stolen key stays dead",
		edits: replace("broker/server/revocations.go", "commitAll(r.server.control, commands,",
			"commitAll(r.server.control, commands[:0],"),
	},
	{
		// The withdrawal of a title makes the receipts that its holder has signed look forged.
		name: "receipts-look-forged", fixedIn: "ab28c52c", profile: "months",
		symptom: "lacks the receipt.*not known to own",
		edits: replace("broker/internal/names/past_statements.go", "if err != nil || len(past) >= org.",
			"if true || len(past) >= org."),
	},
	{
		// The rejects of a broken worker count, also for late tries.
		name: "late-tries-count", profile: "stalls",
		symptom: "broken worker kills no job|recovers beside",
		edits:   replace("broker/server/conn_ack.go", "g.spared.hasAny(", "false && g.spared.hasAny("),
	},
	{
		// Nothing wakes the workers when the delivery rate allows the next message.
		name: "rate-wakes-nobody", profile: "stalls",
		symptom: "delivery-rate holds.*good jobs were complete",
		edits: replace("broker/server/pacing.go", "g.waits.wake(mailbox, uint64(t.Messages))",
			"_ = t.Messages"),
	},
	{
		// A wake leaves the mailbox marked as drained, so that a worker's credit asks for nothing.
		name: "drained-after-wake", profile: "stalls",
		symptom: "good jobs were complete",
		edits: []overlay.Edit{
			{File: "broker/server/waitlist.go", Old: "drained = ready == 0", New: "drained = l.drained || ready == 0"},
			{File: "broker/server/waitlist.go", Old: "\tl.round++\n\tl.drained = false\n", New: "\tl.round++\n"},
		},
	},
	{
		// The packed copy of an ordering key's queue stays while the queue changes.
		name:    "stale-packed-queue",
		symptom: "checksum|queue of an ordering key",
		edits:   replace("broker/machine/order_packed.go", "\tb.remove(at)\n\tp.freeIfEmpty(place)\n", "\n"),
	},
	{
		// A publish takes the recent list for the present one.
		name: "recent-list-only", profile: "topics",
		symptom: "a subscriber gets every message",
		edits: replace("client/topic_early.go", "fresh, err := c.listSubscribers(ctx, topic)",
			"fresh, err := recent, error(nil)\nif recent.names == nil { fresh, err = c.listSubscribers(ctx, topic) }"),
	},
	{
		// An early copy whose answer is lost counts as refused, and is sent again under a new ID.
		name: "early-copy-repeated", profile: "topics",
		symptom: "at most one copy",
		edits: replace("client/sender_retry.go", "p.copyOf.isEarly && !p.unknown:",
			"p.copyOf.isEarly:\nd.err.Outcome = Definite\n"),
	},
	{
		// A copy that waits for room is retried without the topic's check of the owner.
		name: "retry-skips-owner", profile: "topics",
		symptom: "no copy goes to an owner",
		edits:   replace("client/sender_retry.go", "|| s.carriesCopies && why.err != nil", ""),
	},
	{
		// A copy is sealed in any session that the client has, also in one with an owner that another call has named.
		name: "session-skips-owner", profile: "topics",
		symptom: "no copy goes to an owner",
		edits: replace("client/fanout_recipient.go", "if topic := r.of.topic; topic != nil {",
			"if topic := r.of.topic; topic != nil && session.mailbox.ID != r.listed.id {"),
	},
	{
		// A publish without recipients says that nothing was sent, although early copies have left.
		name: "early-copy-denied", profile: "topics",
		symptom: "mean that nothing was stored",
		edits: replace("client/topic_early.go", "f.c.recentLists.replace(topic, subscriberList{}, f.c.now())",
			"f.c.recentLists.replace(topic, subscriberList{}, f.c.now())\nif true {\nreturn p, cause\n}"),
	},
}
