package machine

// This file records histories for TestReleasedLevelsAreFrozen. It belongs into broker/machine of the release's source
// tree, where record.sh puts it.

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
)

// recorder adds to the twin's generator the commands that the twin does not know.
type recorder struct {
	*generator
	t       *testing.T
	mail    *Mail
	held    []Outcome // the last leases that got messages
	uploads map[[2]uint64]uint32
	source  uint64
	steady  bool // the time does not jump
}

func TestRecord(t *testing.T) {
	for _, seed := range []uint64{0, 1, 5} {
		r := &recorder{generator: newGenerator(seed), t: t, mail: newMail(t), uploads: map[[2]uint64]uint32{}}
		size, next := 800, r.mailCommands
		if r.bulk = seed >= 5; r.bulk {
			size, next = 200, r.backlogCommands
		}
		r.record(fmt.Sprintf("mail-%d", seed), size, seed%5 == 0, r.mail.Apply,
			func() storage.Reader { return written(t, r.mail) }, next)
	}
	for seed := range uint64(4) {
		r := &recorder{generator: newGenerator(seed), t: t, mail: newMail(t), steady: true}
		r.record(fmt.Sprintf("mail-ordered-%d", seed), 800, seed == 0, r.mail.Apply,
			func() storage.Reader { return written(t, r.mail) }, r.limitedCommands)
	}
	r := &recorder{generator: newGenerator(0), t: t, mail: newMail(t), steady: true}
	r.record("mail-spilled", 200, false, r.mail.Apply, func() storage.Reader { return written(t, r.mail) },
		r.spillingCommands)
	for seed := range uint64(2) {
		c, err := OpenControl(newStores(t))
		if err != nil {
			t.Fatal(err)
		}
		r := &recorder{generator: newGenerator(seed), t: t}
		r.record(fmt.Sprintf("control-%d", seed), 500, seed == 0, c.Apply, func() storage.Reader { return c.reader },
			func() []command { return []command{r.controlCommand(c)} })
	}
}

func (r *recorder) record(name string, size int, upgraded bool,
	apply func([]Entry, *Applied, bool) ([][]Outcome, error), rows func() storage.Reader, next func() []command,
) {
	var file bytes.Buffer
	w, _ := gzip.NewWriterLevel(&file, gzip.BestCompression)
	for i := range size {
		if r.steady {
			r.log.now += r.Int64N(6_000)
		} else {
			r.advanceTime()
		}
		r.twin.now = max(r.twin.now, r.log.now)
		var commands []command
		switch {
		case upgraded && i == size/8:
			commands = []command{&Raise{Level - 2}}
		case upgraded && i == size/4:
			commands = []command{&Raise{Level - 1}}
		case upgraded && i == size/2, !upgraded && i == 0:
			commands = []command{&Raise{Level}}
		case r.IntN(20) == 0:
			commands = []command{&Tick{}}
		case r.IntN(60) == 0:
			var id [16]byte
			copy(id[:], codec.AppendU64(nil, uint64(r.log.now)))
			commands = []command{&Point{id}, &Checksum{}}
		case i == size*3/4 && !r.steady:
			commands = []command{&Restored{}}
		default:
			commands = next()
		}
		e := r.log.entry(commands...)
		out, err := apply([]Entry{e}, nil, true)
		if err != nil {
			r.t.Fatal(err)
		}
		for n, c := range commands {
			r.guess(c, &e, n)
			if o := out[0][n]; len(o.Deliveries) > 0 {
				r.held = append(r.held[max(0, len(r.held)-3):], o)
			}
		}
		digest, err := rows().Digest()
		if err != nil {
			r.t.Fatal(err)
		}
		w.Write(append(codec.AppendBytes(nil, e.Data), digest[:4]...))
	}
	w.Close()
	if err := os.WriteFile(filepath.Join(os.Getenv("RECORD_TO"), name+".gz"), file.Bytes(), 0o666); err != nil {
		r.t.Fatal(err)
	}
}

// guess applies a command to the twin, if that knows it. The twin only helps to choose commands here.
func (r *recorder) guess(c command, e *Entry, n int) {
	defer func() { recover() }()
	r.twin.apply(c, e, recordsOf(e.Data, n))
}

func (r *recorder) mailCommands() (commands []command) {
	for range 1 + r.IntN(2) {
		box := r.box()
		row, err := r.mail.Lookup(box)
		if err != nil {
			if r.source = 0; r.IntN(2) == 0 {
				return []command{r.create()}
			}
			name := fmt.Sprintf("box.%d", box[15])
			return []command{&MailboxCreate{"ada", []MailboxCreateItem{{name, box}}}, r.importInto(box, "ada")}
		}
		some := []SeqRange{{1 + r.Uint64N(2)*r.Uint64N(100), 1 + uint32(r.IntN(3000))}}
		switch n := r.IntN(100); {
		case n < 10:
			commands = append(commands, r.piece(box))
		case n < 17:
			commands = append(commands, r.importInto(box, row.Owner))
		case n < 32 && len(r.held) > 0:
			commands = append(commands, r.settle(r.held[r.IntN(len(r.held))])...)
		case n < 37:
			commands = append(commands, &Move{"ada", box, MoveTo(1 + r.IntN(4)/3), some})
		case n < 40:
			commands = append(commands, r.set())
		case n < 41:
			commands = append(commands, &MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{
				{Number: SettingLife, Value: 90 * dayMillis}, {Number: SettingDeadKeep, Value: 3_600_000},
				{Number: SettingOpens, Value: 7},
			}, SignedTTL: []byte("signed")})
		case n < 42:
			commands = append(commands, &Discard{box, []SeqRange{{1 + r.Uint64N(200), 10}}})
		case n < 43:
			commands = append(commands, &Access{"ada", box, ReadReplay, some})
		case n < 45:
			commands = append(commands, r.proven(row.Owner, box, row.KeyVersion, row.KeyHash))
		default:
			c := r.command()
			if extend, ok := c.(*Extend); ok {
				extend.Alone = r.IntN(2) == 0
			}
			if f, ok := c.(*Fanout); ok {
				clear(f.Shared) // so that the file is small
				f.Sends = f.Sends[:min(len(f.Sends), 4)]
			}
			commands = append(commands, c)
		}
	}
	return commands
}

// backlogCommands works on one mailbox whose messages fill many pages.
func (r *recorder) backlogCommands() []command {
	box, session := boxID(0), r.newSession()
	switch n := r.IntN(10); {
	case n < 3:
		c := &Send{Principal: "ada", Mailbox: box}
		c.NewSessions, c.Sessions = []SessionItem{session}, [][16]byte{session.ID}
		c.Lowest, r.source = r.source, r.source+250
		notAfter := minutes(r.log.now) + 1 + uint32(r.IntN(20_000))
		for i := range uint64(250) {
			c.Items = append(c.Items, SendItem{Counter: c.Lowest + i, Epoch: 3, NotAfterMinutes: notAfter})
		}
		return []command{&MailboxCreate{"ada", []MailboxCreateItem{{"box.0", box}}}, c}
	case n < 6 || len(r.held) == 0:
		c := r.lease().(*Lease)
		c.Principal, c.Mailbox, c.MaxMessages, c.EpochLow, c.EpochHigh = "ada", box, 1+uint32(r.IntN(600)), 0, 100
		return []command{c}
	case n < 7:
		return []command{&Move{"ada", box, MoveReady, everyMessage}}
	}
	o := r.held[len(r.held)-1]
	return append(r.settle(o), &Ack{"ada", box, o.Lease, everyMessage})
}

// settle tries a command on a lease as each principal, one of whom holds it.
func (r *recorder) settle(o Outcome) (commands []command) {
	ranges := []SeqRange{{o.Deliveries[r.IntN(len(o.Deliveries))].Seq, 1 + uint32(r.IntN(5))}}
	n, delay := r.IntN(10), uint32(r.IntN(2)*r.IntN(30_000))
	for _, who := range principals {
		switch {
		case n < 7:
			commands = append(commands, &Nack{who, o.Mailbox, o.Lease, NackReason(1 + n), delay, ranges})
		case n < 8:
			commands = append(commands, &Ack{who, o.Mailbox, o.Lease, ranges})
		default:
			commands = append(commands, &Expire{o.Mailbox, ranges})
		}
	}
	return commands
}

// link returns the next place in one of a mailbox's uploads, which now and then begins anew.
func (r *recorder) link(box [16]byte, upload uint64) *Link {
	key := [2]uint64{uint64(box[15]), upload}
	index := r.uploads[key]
	if r.IntN(10) == 0 {
		index = 0
	}
	l := &Link{Piece: index == 0 || r.IntN(3) > 0, Upload: [16]byte{1, byte(upload)}, Index: index}
	if l.ID = [16]byte{2, byte(upload), byte(index + 1)}; index > 0 {
		l.Previous = [16]byte{2, byte(upload), byte(index)}
	}
	if r.uploads[key] = index + 1; !l.Piece {
		r.uploads[key] = 0
	}
	return l
}

func (r *recorder) piece(box [16]byte) command {
	session := r.newSession()
	c := &Send{Principal: "ada", Mailbox: box, NewSessions: []SessionItem{session}, Sessions: [][16]byte{session.ID}}
	upload := r.Uint64N(3)
	for range 1 + r.IntN(3) {
		it := SendItem{
			Keyed: true, Epoch: 3, NotAfterMinutes: minutes(r.log.now) + 1 + uint32(r.IntN(1440)),
			Link: r.link(box, upload), Header: make([]byte, 44), Sealed: make([]byte, 28+r.IntN(900)),
		}
		if it.ID = it.Link.ID; !it.Link.Piece {
			it.ID[3] = byte(r.IntN(256))
		}
		c.Items = append(c.Items, it)
	}
	return c
}

func (r *recorder) importInto(box [16]byte, owner string) command {
	c := &Import{Principal: owner, Mailbox: box, Source: [16]byte{1}, Sessions: []SessionItem{r.newSession()}}
	for range 1 + r.IntN(20) {
		r.source++
		it := ImportItem{
			Seq: r.source, Epoch: epochs[r.IntN(3)], NotAfterMinutes: minutes(r.log.now) + uint32(r.IntN(30_000)) - 900,
			Attempts: uint32(r.IntN(3)), Failures: uint32(r.IntN(2)), Record: make([]byte, 73+r.IntN(200)),
		}
		switch r.IntN(8) {
		case 0:
			it.Dead = 1
		case 1:
			it.DueMillis = r.log.now + int64(r.IntN(600_000))
		case 2, 3:
			it.Link = r.link(box, 9)
		}
		c.Items = append(c.Items, it)
	}
	return c
}

// proven publishes a key record under one of three identity keys, with a lineage or the authority's word.
func (r *recorder) proven(owner string, box [16]byte, version uint64, previous [32]byte) command {
	key := func(n int) (ed25519.PrivateKey, [32]byte) {
		k := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(n)}, 32))
		return k, [32]byte(k[32:])
	}
	c := &KeyRecordProven{KeyRecordPublish: KeyRecordPublish{
		Principal: owner, Mailbox: box, Version: version + 1 + r.Uint64N(5)/4, Previous: previous,
		Hash: [32]byte{byte(r.IntN(200))}, Record: []byte("record"),
	}}
	l, steps := lineage.Lineage{Name: owner}, r.IntN(3)
	for n := range steps {
		from, fromPublic := key(n)
		to, toPublic := key(n + 1)
		s := lineage.Step{From: fromPublic, To: toPublic}
		s.ByFrom, s.ByTo = [64]byte(ed25519.Sign(from, s.Signed(owner))), [64]byte(ed25519.Sign(to, s.Signed(owner)))
		l.Steps = append(l.Steps, s)
	}
	if _, c.Identity = key(steps); steps > 0 {
		c.Lineage = l.Marshal()
	}
	if steps == 0 || r.IntN(2) == 0 {
		c.ReplacesMillis = r.log.now
	}
	return c
}

// level4ControlCommand returns one of the commands that level 4 has added to the control group.
func (r *recorder) level4ControlCommand(c *Control) command {
	by, name, key := r.principal(), r.principal(), r.box()
	switch r.IntN(13) {
	case 0:
		return &CertificateSeen{key, r.log.now + int64(r.IntN(10*dayMillis)), []byte("seen")}
	case 1:
		return &Retire{key}
	case 2:
		ranges := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
		return &AddressPut{by, name, ranges[:r.IntN(2)], ranges[:r.IntN(2)]}
	case 3:
		return &LayoutPut{storage.Layout{
			Version: c.layout.Version + r.Uint64N(2), Copies: 3,
			Nodes:  []storage.LayoutNode{{Name: "n1", State: storage.NodeMember}},
			Groups: []storage.Placement{{Voters: []string{"n1"}}},
		}}
	case 4:
		return &QuotaPut{by, storage.Quota{Owner: name, Bytes: r.Uint64N(3) << 20}}
	case 5:
		return &Forget{by, name, [][16]byte{key}}
	case 6:
		return &IssuerPut{storage.Issuer{Principal: "issuer/web", URL: "https://" + name + ".example"}}
	case 7, 8:
		return &PersonPut{by, PersonAction(1 + r.IntN(5)), name, leaseID(r.Uint64N(3)), 0, RoleViewer, id32(2)}
	case 9, 10:
		p, _ := c.readPerson(name)
		return &PersonStore{"issuer/web", name, p.ID, p.Version, PersonEvent(r.IntN(6)), "passkey", 1, []byte("sealed")}
	}
	id, subject := id32(byte(r.IntN(3))), storage.Hash16(name)
	copy(id[:], subject[:])
	return &StatementPut{[]StatementItem{{id, []byte("statement")[:r.IntN(5)]}}}
}

func (r *recorder) controlCommand(c *Control) command {
	if r.IntN(4) == 0 {
		return r.level7ControlCommand(c)
	}
	if r.IntN(4) == 0 {
		return r.level6ControlCommand(c)
	}
	if r.IntN(3) == 0 {
		return r.level5ControlCommand(c)
	}
	if r.IntN(2) == 0 {
		return r.level4ControlCommand(c)
	}
	by, id, box := r.principal(), [8]byte{byte(1 + r.IntN(12))}, r.box()
	grant := GrantAdd{by, id, r.principal(), ActionSend | Actions(r.IntN(64)), []string{"a.>", "a.*", "a.b"}[r.IntN(3)]}
	switch r.IntN(14) {
	case 0, 1:
		return &grant
	case 2:
		return &GrantLimited{grant, storage.GrantLimits{
			Messages: storage.Rate{Count: 100, PerSeconds: 60}, Bytes: storage.Rate{Count: 1 << 20, PerSeconds: 1},
		}}
	case 3, 4:
		return &GrantRemove{by, id}
	case 5:
		return &Block{by, r.principal(), r.log.now + int64(r.IntN(100_000))}
	case 6:
		return &Unblock{by, r.principal()}
	case 7:
		return &CertificatePut{by, box, r.log.now + int64(r.IntN(10*dayMillis)), []byte("certificate")}
	case 8:
		row := storage.Backups{
			Version: c.Backups().Version + uint64(r.IntN(2)), Destination: "/b", Recipients: []string{"age1a"},
			EveryMillis: 3_600_000, StartedMillis: r.log.now, EndedMillis: r.log.now,
		}
		return &BackupsPut{id32(1), row}
	case 9:
		if r.IntN(2) == 0 {
			return &Erase{by, 1, box}
		}
		return &EraseNamed{Erase{by, 1, box}, id32(2), id16(3)}
	case 10:
		return &Open{by}
	case 11:
		return &Audit{Act: audit.Act{Principal: by, Kind: audit.Refused, Count: r.Uint64N(5)}}
	}
	return &Audit{
		Act:     audit.Act{Principal: by, Kind: audit.DeadDiscard, Mailbox: box, Count: 2},
		Routine: r.IntN(2) == 0, Members: r.Uint64N(4) / 3 * r.Uint64N(r.log.index+1),
	}
}
