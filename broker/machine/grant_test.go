package machine

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

func numberedGrant(i int) storage.Grant {
	return storage.Grant{
		ID: [8]byte{byte(i), byte(i >> 8), 1}, Subject: fmt.Sprint("svc", i), Resource: "team.>",
		Actions: uint32(ActionSend), Grantor: "lead",
	}
}

// After any changes the index says what the rows say, also after a restart, and earlier grants stay as they were.
func TestGrantIndexFollowsTheRows(t *testing.T) {
	h, random := newControlHistory(t), rand.New(rand.NewPCG(1, 2))
	h.apply(&Raise{Level})
	subjects := []string{"ada", "bob", "*", "svc.>"}
	check := func(g *Grants, rows []storage.Grant) {
		t.Helper()
		limiting, after := 0, [8]byte{1, 1}
		for _, row := range rows {
			if got := g.ByID(row.ID); got == nil || *got != row {
				t.Fatalf("%+v is found as %+v", row, got)
			}
			if row.Limits != (storage.GrantLimits{}) && schema.Matches(row.Subject, "ada") && row.Resource == "box1" {
				limiting++
			}
		}
		if len(g.AppendLimiting(nil, "ada", "box1")) != limiting || g.GivenBy("lead") != len(rows) {
			t.Fatalf("limits or counts are not those of %+v", rows)
		}
		for _, subject := range append(subjects, "") {
			want := slices.DeleteFunc(slices.Clone(rows), func(row storage.Grant) bool {
				return subject != "" && row.Subject != subject || string(row.ID[:]) <= string(after[:])
			})
			same := func(a *storage.Grant, b storage.Grant) bool { return *a == b }
			if !slices.EqualFunc(slices.Collect(g.List(subject, after)), want, same) {
				t.Fatalf("the list of %q is not %+v", subject, want)
			}
		}
	}
	for i := range 300 {
		before := h.c.Grants()
		rows, err := h.c.reader.Grants()
		if err != nil {
			t.Fatal(err)
		}
		id := [8]byte{byte(random.IntN(4)), byte(random.IntN(4))}
		add := GrantAdd{"lead", id, subjects[random.IntN(4)], ActionSend, fmt.Sprint("box", random.IntN(3))}
		n := random.Uint32N(3)
		limits := storage.GrantLimits{Bytes: storage.Rate{Count: uint64(n), PerSeconds: n}}
		h.apply([]command{&add, &GrantLimited{add, limits}, &GrantRemove{"lead", id}}[random.IntN(3)])
		if check(before, rows); i%50 == 0 {
			h.open()
		}
	}
}

// One more grant takes no copy of the others.
func TestGrantCostsLittleAmongMany(t *testing.T) {
	bytesAmong := func(n int) uint64 {
		h := newControlHistory(t)
		var rows []storage.Grant
		for i := range n {
			rows = append(rows, numberedGrant(i))
		}
		h.c.grants = newGrantIndex(rows)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range 100 {
			row := numberedGrant(n + i)
			h.apply(&GrantAdd{row.Grantor, row.ID, row.Subject, ActionSend, row.Resource})
		}
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / 100
	}
	if few, many := bytesAmong(10), bytesAmong(30_000); many > 2*few {
		t.Errorf("a grant takes %d bytes among few, and %d among many", few, many)
	}
}

func TestDecidingAllocatesNothing(t *testing.T) {
	limited := grantRow(1, "*", ActionSend, "open.*")
	limited.Limits.Messages = storage.Rate{Count: 1, PerSeconds: 1}
	g := compile(byID(numberedGrant(7), numberedGrant(8), limited), nil, 1)
	room := make([]*storage.Grant, 0, 1)
	for mailbox, want := range map[string]bool{"team.box": true, "open.box": true, "closed": false} {
		n := testing.AllocsPerRun(100, func() {
			if Decide(g, Caller{Principal: "svc7"}, "ada", ActionSend, mailbox).Allowed != want {
				t.Fatalf("%s: not %v", mailbox, want)
			}
			g.AppendLimiting(room, "svc7", mailbox)
		})
		if n != 0 {
			t.Errorf("%s: %v allocations", mailbox, n)
		}
	}
}
