package machine

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// TestControl runs the text in testdata/control.
func TestControl(t *testing.T) {
	datadriven.Walk(t, "testdata/control", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, newControlHistory(t).run)
	})
}

type controlHistory struct {
	t      *testing.T
	fs     *crashfs.StoreFS
	stores *storage.Stores
	c      *Control
	log    testLog
	all    []Entry
}

func newControlHistory(t *testing.T) *controlHistory {
	h := &controlHistory{t: t, fs: crashfs.NewStoreFS(), log: testLog{now: testNow}}
	h.stores = storesOn(t, h.fs, true)
	h.open()
	t.Cleanup(func() { h.stores.Close() })
	return h
}

func (h *controlHistory) open() {
	var err error
	if h.c, err = OpenControl(h.stores); err != nil {
		h.t.Fatal(err)
	}
}

func actionsOf(names string) (a Actions) {
	for _, name := range strings.Split(names, ",") {
		a |= map[string]Actions{
			"send": ActionSend, "receive": ActionReceive, "ack": ActionAck, "peek": ActionPeek, "stat": ActionStat,
			"manage": ActionManage, "keys": ActionKeys, "admin": ActionAdmin, "other": AllActions + 1,
		}[name]
	}
	return a
}

func (h *controlHistory) run(t *testing.T, td *datadriven.TestData) string {
	a := args{td: td, h: &history{t: t}}
	var id [8]byte
	copy(id[:], a.str("id", "g1"))
	by := a.str("by", "operator/root")
	actions, resource := actionsOf(a.str("actions", "send")), a.str("resource", "team.>")
	switch td.Cmd {
	case "add":
		return h.apply(&GrantAdd{by, id, a.str("subject", "ada"), actions, resource})
	case "remove":
		return h.apply(&GrantRemove{by, id})
	case "raise":
		return h.apply(&Raise{uint8(a.num("level", Level))})
	case "block":
		return h.apply(&Block{by, a.str("subject", "ada"), int64(a.num("before", 5_000))})
	case "unblock":
		return h.apply(&Unblock{by, a.str("subject", "ada")})
	case "certificate":
		key := id16(byte(a.num("key", 1)))
		return h.apply(&CertificatePut{by, key, int64(a.num("until", 0)), []byte(a.str("text", "certificate"))})
	case "seen":
		key := id16(byte(a.num("key", 1)))
		return h.apply(&CertificateSeen{key, int64(a.num("until", 0)), []byte(a.str("text", "certificate"))})
	case "retire":
		return h.apply(&Retire{id16(byte(a.num("key", 1)))})
	case "certificates":
		var out strings.Builder
		for i := range byte(9) {
			if row, ok := h.c.Renewals()[id16(i)]; ok {
				fmt.Fprintf(&out, "%d until %d: %s%s\n", i, row.UntilMillis, row.DER,
					[]string{"", " (seen)", " (retired)"}[row.State])
			}
		}
		return out.String()
	case "blocks":
		blocks, err := h.c.reader.Blocks()
		if err != nil {
			td.Fatalf(t, "%v", err)
		}
		var out strings.Builder
		for _, b := range blocks {
			fmt.Fprintf(&out, "%s before %d by %s\n", b.Subject, b.BeforeMillis, b.Blocker)
		}
		return out.String()
	case "tick":
		return h.apply(&Tick{})
	case "mail-command":
		return h.apply(&MailboxDelete{by, id16(1)})
	case "decide":
		who := Caller{Principal: a.str("principal", "ada"), IssuedMillis: int64(a.num("issued", 0))}
		d := Decide(h.c.Grants(), who, a.str("owner", ""), actions, resource)
		return fmt.Sprintf("%v by %d %s version %d\n", d.Allowed, d.By, strings.Trim(string(d.Grant[:]), "\x00"),
			d.Version)
	case "list":
		grants, err := h.c.reader.Grants()
		if err != nil {
			td.Fatalf(t, "%v", err)
		}
		var out strings.Builder
		for _, g := range grants {
			fmt.Fprintf(&out, "%s %s %b %s by %s\n", strings.Trim(string(g.ID[:]), "\x00"), g.Subject, g.Actions,
				g.Resource, g.Grantor)
		}
		return out.String()
	case "restart":
		crashed := h.fs.PowerCut(nil, 0)
		if err := h.stores.Close(); err != nil {
			td.Fatalf(t, "%v", err)
		}
		h.fs = crashed
		h.stores = storesOn(t, h.fs, false)
		h.open()
		if _, err := h.c.Apply(h.all[h.c.Applied().Index:], nil, false); err != nil {
			td.Fatalf(t, "%v", err)
		}
		return ""
	}
	td.Fatalf(t, "unknown command")
	return ""
}

func (h *controlHistory) apply(c command) string {
	e := h.log.entry(c)
	h.all = append(h.all, e)
	out, err := h.c.Apply([]Entry{e}, nil, true)
	if err != nil {
		h.t.Fatal(err)
	}
	return out[0][0].Code.String() + "\n"
}

// Lookup may be called while the machine applies entries, and knows of every change once Apply has returned.
func TestLookup(t *testing.T) {
	m := newMail(t)
	log := testLog{now: testNow}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				row, err := m.Lookup(boxID(1))
				if err != nil && !errors.Is(err, storage.ErrNotFound) || err == nil && row.Name != "box" {
					t.Errorf("%+v, %v", row, err)
					return
				}
			}
		})
	}
	for i := range 300 {
		owner := fmt.Sprint("owner", i)
		apply(t, m, log.entry(&MailboxCreate{owner, []MailboxCreateItem{{"box", boxID(1)}}}))
		if row, err := m.Lookup(boxID(1)); err != nil || row.Owner != owner || row.KeyVersion != 0 {
			t.Fatalf("after create %d: %+v, %v", i, row, err)
		}
		apply(t, m, log.entry(&KeyRecordPublish{Principal: owner, Mailbox: boxID(1), Version: 1, Record: []byte("r")}))
		if row, err := m.Lookup(boxID(1)); err != nil || row.KeyVersion != 1 {
			t.Fatalf("after publish %d: %+v, %v", i, row, err)
		}
		apply(t, m, log.entry(&MailboxDelete{owner, boxID(1)}))
		if row, err := m.Lookup(boxID(1)); !errors.Is(err, storage.ErrNotFound) {
			t.Fatalf("after delete %d: %+v, %v", i, row, err)
		}
	}
	close(stop)
	readers.Wait()
}

// Every Code has a name of its own, and so has one that only a newer version knows.
func TestCodeNames(t *testing.T) {
	seen := map[string]bool{}
	for c := range Code(len(codeNames)) {
		if c.String() == "" || seen[c.String()] {
			t.Errorf("code %d is called %q", c, c.String())
		}
		seen[c.String()] = true
	}
	if got := Code(200).String(); got != "code_200" {
		t.Errorf("an unknown code is called %q", got)
	}
}

// Certificates that clients show fill no more than their part, and expired ones make room at once.
func TestSeenCertificatesLeaveRoomForRenewals(t *testing.T) {
	h := newControlHistory(t)
	h.apply(&Raise{Level})
	const until = 2 * testNow
	for i := range MaxCertificatesSeen - 1 {
		key := [16]byte{0xff, byte(i), byte(i >> 8)}
		h.c.certificates[key] = storage.Certificate{Key: key, State: storage.CertificateSeen, UntilMillis: until}
	}
	for i, step := range []struct {
		command command
		want    string
	}{
		{&CertificateSeen{id16(1), testNow - 1000, []byte("expired")}, "ok"},
		{&CertificateSeen{id16(2), until, []byte("takes its place")}, "ok"},
		{&CertificateSeen{id16(3), until, []byte("one too many")}, "full"},
		{&CertificatePut{"operator/root", id16(4), until, []byte("renewal")}, "ok"},
	} {
		if got := strings.TrimSpace(h.apply(step.command)); got != step.want {
			t.Errorf("step %d: %s, want %s", i, got, step.want)
		}
	}
}
