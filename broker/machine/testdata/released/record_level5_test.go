package machine

// This file has the random commands for what feature level 5 has added.

import (
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// orderedCommands works on one small mailbox with ordering keys and short TTLs, mostly by the rules of SQS.
func (r *recorder) orderedCommands() []command {
	r.source += 10
	w := &orderWorld{Rand: r.Rand, entries: testLog{now: r.log.now}, ids: r.source, sqs: true}
	box := boxID(0)
	if _, err := r.mail.Lookup(box); err != nil {
		return []command{w.create(0)}
	}
	switch n := r.IntN(100); {
	case n < 15:
		c := w.send(box, 1+r.IntN(6))
		if terms := (QuotaTerms{Quota: 5_000, Ceiling: r.Uint64N(5_000)}); r.IntN(4) == 0 {
			c.Items[0].Options = terms.AddTo(nil)
		}
		return []command{c}
	case n < 50 || len(r.held) == 0:
		c := w.lease(box)
		c.LeaseMillis *= 1 + r.Uint32N(8)
		return []command{c}
	case n < 68:
		return r.settle(r.held[r.IntN(len(r.held))])
	case n < 75:
		o := r.held[r.IntN(len(r.held))]
		some := []SeqRange{{o.Deliveries[r.IntN(len(o.Deliveries))].Seq, 1 + r.Uint32N(2)}}
		return []command{&Retake{"ada", box, o.Lease, r.Uint32N(12_000), some}, &Ack{"ada", box, o.Lease, some}}[:1+n%2]
	case n < 85:
		return []command{&Expire{box, everyMessage}}
	case n < 89:
		return []command{&Move{"ada", box, MoveTo(1 + r.IntN(2)), everyMessage}}
	case n < 90:
		return []command{&ForgetDedup{box, r.Uint64N(r.log.index)}}
	case n < 96:
		return []command{r.importWithGaps(1 + r.Uint64N(2))}
	}
	return []command{w.set(box), &MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{
		{Number: SettingLife, Value: r.Uint64N(4) * 70_000}, {Number: SettingLeaseExpiry, Value: r.Uint64N(2)},
	}}, &MailboxSet{Principal: "ada", Mailbox: box, Extension: []byte("signed"), Settings: []storage.Setting{
		{Number: SettingKeysLast, Value: 1 + r.Uint64N(KeysLastYear)},
	}}}
}

// importWithGaps imports ordered messages, of which some have expired, follow a gap or were passed.
func (r *recorder) importWithGaps(number uint64) command {
	box := boxID(number)
	row, err := r.mail.Lookup(box)
	if err != nil {
		return new(orderWorld).create(number)
	}
	c := &Import{Principal: row.Owner, Mailbox: box, Source: [16]byte{1}, Sessions: []SessionItem{r.newSession()}}
	for i := range 1 + r.Uint64N(4) {
		c.Items = append(c.Items, ImportItem{
			Seq: r.source + i, Epoch: 3, NotAfterMinutes: minutes(r.log.now) + r.Uint32N(30) - 15,
			Dead:   []storage.DeadReason{0, 1, ImportAfterGap, 1 | ImportAfterGap, 1 | ImportPassed}[r.IntN(5)],
			Rules:  &storage.Rules{Ordered: true, Key: [8]byte{2 + byte(r.IntN(4))}},
			Record: make([]byte, 73),
		})
	}
	if r.IntN(2) == 0 {
		c.Gaps = &OpenGaps{Version: r.Uint64N(r.source), Keys: [][8]byte{{2 + byte(r.IntN(4))}}}
	}
	return c
}

func (r *recorder) level5ControlCommand(c *Control) command {
	by, key, generation := r.principal(), boxID(r.Uint64N(2)), r.Int64N(3)+int64(r.log.index/50)
	until, certificate := testNow+(100+generation)*dayMillis, []byte{byte(generation)}
	switch r.IntN(8) {
	case 0, 1:
		return &CertificatePut{by, key, until, certificate}
	case 2, 3:
		return &CertificateSeen{key, until, certificate}
	case 4:
		return &TitleWithdraw{by, r.principal(), storage.Withdrawal{
			Title: key, Signer: id32(1), Endorsement: "signed"[:r.IntN(7)],
			SinceMillis: testNow, IssuedMillis: r.log.now,
		}}
	case 5:
		return &LayoutPut{storage.Layout{
			Version: c.layout.Version + 1, Copies: 3, WantedVoters: 3,
			Nodes:  []storage.LayoutNode{{Name: "n1", State: storage.NodeMember}},
			Groups: []storage.Placement{{Voters: []string{"n1"}}},
		}}
	case 6:
		return &BackupsPut{id32(1), storage.Backups{Version: c.Backups().Version + 1, Run: storage.BackupRun{Lost: 4}}}
	}
	return &Audit{
		Act:       audit.Act{Principal: by, Kind: []string{audit.MailboxSet, audit.Failed}[r.IntN(2)], Mailbox: key},
		Recording: &storage.Recording{Mailbox: key, CreatedMillis: testNow, On: r.IntN(2) == 0},
	}
}
