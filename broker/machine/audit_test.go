package machine

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

var smallAudit = auditBounds{chainBounds: chainBounds{events: 30, days: 2}, allowance: 4, routine: 2}

func newAuditHistory(t *testing.T) *controlHistory {
	h := newControlHistory(t)
	h.c.audit.keeps, h.c.audit.bounds = smallAudit, smallAudit.chainBounds
	h.apply(&GrantAdd{"early", [8]byte{99}, "a", ActionSend, "b"})
	if len(h.events()) > 0 {
		t.Fatal("there are rows that an older version would not have")
	}
	h.apply(&Raise{Level})
	return h
}

// events returns the audit log, and fails unless it is one chain up to its head.
func (h *controlHistory) events() (all []string) {
	h.t.Helper()
	head := h.c.Audit()
	number, hash, millis := head.Dropped, head.Hash, int64(0)
	err := h.c.reader.AuditEvents(0, 1<<60, func(event []byte) error {
		e, err := audit.Parse(event)
		if number++; e.Number != number || len(all) > 0 && e.Previous != hash || e.TimeMillis < millis {
			h.t.Fatalf("event %d is %+v", number, e)
		}
		hash, millis = audit.Hash(event), e.TimeMillis
		all = append(all, fmt.Sprint(e.Principal, " ", e.Kind, " ", e.Count))
		return err
	})
	if err != nil || number != head.Last || hash != head.Hash {
		h.t.Fatalf("the log ends with %d, its head is %+v: %v", number, head, err)
	}
	return all
}

func (h *controlHistory) want(code Code, c command) {
	h.t.Helper()
	if got := strings.TrimSpace(h.apply(c)); got != code.String() {
		h.t.Fatalf("%T%+[1]v: %s, want %s", c, got, code)
	}
}

func (h *controlHistory) wait(millis int64) {
	h.log.now += millis
	h.apply(&Tick{})
}

func TestOnePrincipalCannotFillTheAuditLog(t *testing.T) {
	days := int64(auditKeeps.days + 1)
	const countsOfADay = 3 * 24 // the first refusals of an hour, the others, routine acts
	most := auditKeeps.allowance + days*(dayMillis/minuteMillis+countsOfADay) + 2*MaxGrants + MaxBlocks
	if uint64(most) >= auditKeeps.events {
		t.Errorf("one principal can write %d events", most)
	}

	h := newAuditHistory(t)
	for range 100 {
		h.want(CodeOK, &Audit{Act: audit.Act{Principal: "eve", Kind: audit.Refused, Count: 2}})
		h.want(CodeOK, &Audit{Act: audit.Act{Principal: "eve", Kind: audit.MailboxDelete}, Routine: true})
	}
	grant := func(by string, n byte) command { return &GrantAdd{by, [8]byte{n}, "a", ActionSend, fmt.Sprint(n)} }
	h.want(CodeOK, grant("eve", 1))
	h.want(CodeOK, grant("eve", 2))
	h.want(CodeNoAllowance, grant("eve", 3))
	h.want(CodeNotFound, &GrantRemove{"eve", [8]byte{3}})
	h.want(CodeNoAllowance, &Audit{Act: audit.Act{Principal: "eve", Kind: audit.MailboxDelete}})
	h.want(CodeNoAllowance, &EraseNamed{Erase: Erase{"eve", 1, id16(1)}})
	h.want(CodeOK, &GrantRemove{"eve", [8]byte{1}})
	h.want(CodeOK, &Block{"eve", "a", 1})
	h.want(CodeNoAllowance, &Block{"eve", "a", 2})
	h.want(CodeNoAllowance, &Unblock{"eve", "a"})
	h.want(CodeOK, grant("ada", 4))
	h.wait(h.c.Audit().DueMillis - h.log.now + 3*minuteMillis)
	h.want(CodeOK, grant("eve", 3))
	want := []string{
		"early grant_add 0",
		"eve refused 2", "eve mailbox_delete 0", "eve mailbox_delete 0", "eve grant_add 0", "eve grant_add 0",
		"eve grant_remove 0", "eve block 0", "ada grant_add 0", "eve refused 198", "eve routine 98", "eve grant_add 0",
	}
	if got := h.events(); !slices.Equal(got, want) {
		t.Errorf("the log has %q", got)
	}
}

func TestAuditLogIsBounded(t *testing.T) {
	h := newAuditHistory(t)
	for i := range 50 {
		h.want(CodeOK, &Block{fmt.Sprint(i), fmt.Sprint(i), 1})
	}
	for day, want := range []int{30, 30, 30, 0} {
		if got := len(h.events()); got != want {
			t.Errorf("%d events after %d changes of the day, want %d", got, day, want)
		}
		h.wait(1000 * dayMillis) // a leap counts as one day
	}
	if accounts, err := h.c.reader.AuditAccounts(); err != nil || len(accounts) > 0 {
		t.Errorf("%d accounts stay: %v", len(accounts), err)
	}
}

// Replicas have the same log, however they group entries and whenever they are restarted.
func TestAuditLogIsTheSameEverywhere(t *testing.T) {
	h, twin := newAuditHistory(t), newControlHistory(t)
	r := rand.New(rand.NewPCG(1, 2))
	for done := 0; done < 1500; done = len(h.all) {
		for range 1 + r.IntN(60) {
			if r.IntN(10) == 0 {
				h.log.now += r.Int64N(2*dayMillis) >> r.IntN(12)
			}
			by, id := fmt.Sprint(r.IntN(3)), [8]byte{byte(r.IntN(3))}
			h.apply([]command{
				&GrantAdd{by, id, by, ActionSend, ">"}, &GrantRemove{by, id}, &Block{by, "a", 1}, &Unblock{by, "a"},
				&Audit{Act: audit.Act{Principal: by, Kind: audit.Refused, Count: 1}},
				&Audit{Act: audit.Act{Principal: by}, Routine: true}, &Audit{Members: 1 + r.Uint64N(h.log.index)},
			}[r.IntN(7)])
		}
		twin.open()
		twin.c.audit.keeps, twin.c.audit.bounds = smallAudit, smallAudit.chainBounds
		if _, err := twin.c.Apply(h.all[done:], nil, false); err != nil {
			t.Fatal(err)
		}
		a, _ := h.c.reader.Digest()
		if b, err := twin.c.reader.Digest(); err != nil || a != b || !slices.Equal(h.events(), twin.events()) {
			t.Fatalf("the replicas differ after %d entries: %v", len(h.all), err)
		}
	}
}

func auditOn(box [16]byte) *MailboxSet {
	return &MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{{Number: SettingAudit, Value: 1}}}
}

// accessAfter returns the access records after a number.
func accessAfter(t *testing.T, m *Mail, after uint64) (all []audit.Event) {
	err := written(t, m).AuditEvents(after+1, math.MaxUint64-1, func(row []byte) error {
		e, err := audit.Parse(row)
		all = append(all, e)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// recordedSeqs returns the numbers that records of one kind cover.
func recordedSeqs(t *testing.T, records []audit.Event, kind string) (seqs []uint64) {
	for _, e := range records {
		if e.Kind != kind {
			continue
		}
		_, spans, _ := strings.Cut(e.Detail, "seqs=")
		before := len(seqs)
		for span := range strings.SplitSeq(spans, ",") {
			var first, last uint64
			fmt.Sscanf(span, "%d-%d", &first, &last)
			for seq := first; seq <= max(first, last); seq++ {
				seqs = append(seqs, seq)
			}
		}
		if int(e.Count) != len(seqs)-before {
			t.Errorf("the count is wrong in %+v", e)
		}
	}
	slices.Sort(seqs)
	return seqs
}

// movedSeqs returns the numbers of the messages that commands have stored and leased.
func movedSeqs(outcomes []Outcome) (sent, leased []uint64) {
	for _, o := range outcomes {
		for _, d := range o.Deliveries {
			leased = append(leased, d.Seq)
		}
		for _, run := range o.Sends {
			for i := range uint64(run.Count) {
				if run.Code == CodeOK && !run.Duplicate {
					sent = append(sent, run.Seq+i)
				}
			}
		}
		shared, _ := movedSeqs(o.Fanout)
		sent = append(sent, shared...)
	}
	slices.Sort(sent)
	slices.Sort(leased)
	return sent, leased
}

// In random logs, the records have exactly the messages that were stored and leased, and the sums by owner are those of
// the rows. A replica that skips outcomes, and so takes other shortcuts, ends with the same rows.
func TestAccessRecordsAndOwnerBytesInRandomLogs(t *testing.T) {
	testkit.NotUnderRace(t)
	var auditAll []command
	for n := range uint64(8) {
		auditAll = append(auditAll, auditOn(boxID(n)))
	}
	for seed := range uint64(testkit.Size(t, 2, 4, 60)) {
		g, m, seen, more := newGenerator(seed), newMail(t), uint64(0), false
		raise := &Raise{Level}
		log := []Entry{g.log.entry(raise)}
		g.twin.now = g.log.now
		g.twin.apply(raise, &log[0], nil)
		apply(t, m, log[0])
		for i := range 400 {
			e, _ := g.entry(more)
			log = append(log, e)
			outcomes := apply(t, m, e)[0]
			more = outcomes[0].More
			records := accessAfter(t, m, seen)
			seen += uint64(len(records))
			if sent, leased := movedSeqs(outcomes); !slices.ContainsFunc(outcomes, createsMailbox) {
				mustEqual(t, "sent", recordedSeqs(t, records, audit.Send), sent)
				mustEqual(t, "leased", recordedSeqs(t, records, audit.Receive), leased)
			}
			// The twin does not see the setting, which changes no outcome.
			log = append(log, g.log.entry(auditAll...))
			apply(t, m, log[len(log)-1])
			if i >= int(seed)*20 { // The first call reads the rows, and later ones follow the changes.
				compareOwnerBytes(t, m)
			}
		}
		if seen < 50 {
			t.Errorf("seed %d has only %d records", seed, seen)
		}
		compareRows(t, applyAnew(t, log, 7, seed%2 == 0), rows(t, m))
	}
}

// createsMailbox reports whether a command may have created a mailbox, which is not audited yet.
func createsMailbox(o Outcome) bool { return len(o.Codes) > 0 && o.Mailbox == [16]byte{} }

func compareOwnerBytes(t *testing.T, m *Mail) {
	got, err := m.OwnerBytes() // It must include what is not written yet.
	want := map[string]int64{}
	_, unread := written(t, m).Occupied(0, math.MaxInt, func(mb *storage.Mailbox, s *storage.MailboxState) error {
		addBytes(want, mb.Owner, int64(s.Bytes))
		return nil
	})
	if err != nil || unread != nil || !maps.Equal(got, want) {
		t.Fatalf("the sums are %v, not %v: %v, %v", got, want, err, unread)
	}
}

func TestAccessRecordsAreBounded(t *testing.T) {
	b := newLimitBox(t)
	b.run(&Raise{Level})
	b.run(auditOn(boxID(1)))
	b.m.access.bounds = chainBounds{events: 30, days: 2}
	for range 50 {
		b.run(b.send(1, 1, 60))
	}
	for day, want := range []int{30, 30, 30, 0} {
		if got := len(accessAfter(t, b.m, 0)); got != want {
			t.Errorf("%d records after %d changes of the day, want %d", got, day, want)
		}
		b.log.now += 1000 * dayMillis // A leap counts as one day.
		b.run(&Tick{})
	}
}

func TestScatteredMessagesTakeSeveralRecords(t *testing.T) {
	b := newLimitBox(t)
	read, want := &Access{Principal: "ada", Mailbox: boxID(1)}, []uint64(nil)
	for seq := uint64(1 << 60); len(want) < 200; seq += 2 {
		read.Ranges, want = append(read.Ranges, SeqRange{seq, 1}), append(want, seq)
	}
	b.run(&Raise{Level})
	b.run(read, auditOn(boxID(1)), read)
	mustEqual(t, "peeked", recordedSeqs(t, accessAfter(t, b.m, 0), audit.Peek), want)
}
