package machine

// This file has the random commands for what feature level 6 has added.

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/storage"
)

// outageCommands adds graces, prolonged messages and reserved replies to orderedCommands.
func (r *recorder) outageCommands() []command {
	if _, err := r.mail.Lookup(boxID(0)); err != nil || r.IntN(4) > 0 {
		return r.orderedCommands()
	}
	return r.level6MailCommands()
}

// spillingCommands keeps so many messages leased that most further leases are spilled.
func (r *recorder) spillingCommands() []command {
	const resident = MaxResident - 100
	box := boxID(0)
	if _, err := r.mail.Lookup(box); err != nil {
		return []command{
			&MailboxCreate{"ada", []MailboxCreateItem{{"box.0", box}}}, r.sendPlain(resident),
			&Lease{
				Principal: "ada", Mailbox: box, Lease: [8]byte{0xff}, MaxMessages: resident, MaxBytes: 1 << 40,
				EpochHigh: 100, LeaseMillis: MaxLeaseMillis,
			},
		}
	}
	if len(r.held) == 1 && len(r.held[0].Deliveries) == resident {
		r.held = nil // No command settles these messages.
	}
	switch n := r.IntN(10); {
	case n < 2:
		return r.level6MailCommands()
	case n < 3:
		r.source += 300
		w := &orderWorld{Rand: r.Rand, entries: testLog{now: r.log.now}, ids: r.source, sqs: true}
		send := w.send(box, 1+r.IntN(6))
		send.Producer[0] = 2 // Its high counters would turn the other sends into duplicates.
		return []command{send, w.lease(box)}
	}
	return r.backlogCommands()
}

// sendPlain returns a command with messages that last for a day, in a new session.
func (r *recorder) sendPlain(count uint64) *Send {
	session := r.newSession()
	c := &Send{
		Principal: "ada", Mailbox: boxID(0), NewSessions: []SessionItem{session}, Sessions: [][16]byte{session.ID},
		Producer: [8]byte{1}, Lowest: r.source,
	}
	for range count {
		c.Items = append(c.Items, SendItem{Counter: r.source, Epoch: 3, NotAfterMinutes: minutes(r.log.now) + 1440})
		r.source++
	}
	return c
}

func (r *recorder) level6MailCommands() []command {
	box := boxID(0)
	switch r.IntN(4) {
	case 0:
		return []command{&ExpireGrace{Expire{box, everyMessage}, r.log.now - r.Int64N(2*GraceMillis)}}
	case 1:
		return []command{&Expire{box, everyMessage}}
	case 2:
		c := &Prolong{Principal: "ada", Mailbox: box}
		state, _ := written(r.t, r.mail).MailboxState(1)
		for seq := max(state.Next, 41) - 40; seq < state.Next; seq++ {
			c.Items = append(c.Items, ProlongItem{seq, minutes(r.log.now) + r.Uint32N(30_000)})
		}
		return []command{c}
	}
	reply := r.sendPlain(1)
	reply.Items[0].DueMillis = r.log.now + ReservationMillis*(1+r.Int64N(3))
	var id [16]byte
	copy(id[:8], reply.Producer[:])
	binary.BigEndian.PutUint64(id[8:], reply.Items[0].Counter)
	lease := r.lease().(*Lease)
	lease.Principal, lease.Mailbox, lease.EpochLow, lease.EpochHigh = "ada", box, 0, 100
	return []command{reply, &LeaseReserved{*lease, []MessageKey{KeyOfMessage("ada", id)}}}
}

func (r *recorder) level6ControlCommand(c *Control) command {
	switch r.IntN(6) {
	case 0, 1:
		key := boxID(r.Uint64N(2))
		revocation := storage.Revocation{
			Subject: r.principal(), Kind: storage.KeyKind(1 + r.IntN(2)),
			TimeMillis: testNow + int64(r.log.index/100), LastMailMillis: testNow,
		}
		copy(revocation.Key[:], key[:])
		return &KeyRevoke{r.principal(), revocation, []byte("successor")[:r.IntN(2)*9]}
	case 2:
		return &LayoutPut{storage.Layout{
			Version: c.layout.Version + 1, Copies: 3, LeaderZone: "east",
			Nodes:  []storage.LayoutNode{{Name: "n1", State: storage.NodeMember}},
			Groups: []storage.Placement{{Voters: []string{"n1"}}},
		}}
	case 3:
		return &BackupsPut{id32(1), storage.Backups{
			Version: c.Backups().Version + 1, Destination: "/b", Newest: storage.Backup{Exactness: exactness.Disk},
			Replay: storage.LedgerReplay{Due: r.IntN(2) == 0},
		}}
	case 4:
		return &Audit{Act: audit.Act{Kind: audit.Recover, Subject: "node/n1"[:r.IntN(2)*7]}}
	}
	point := &PointAfter{BackupMillis: r.log.now - r.Int64N(dayMillis)}
	binary.BigEndian.PutUint64(point.ID[:], uint64(r.log.now))
	return point
}
