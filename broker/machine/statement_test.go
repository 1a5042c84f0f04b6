package machine

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestStatementPutIsRefused(t *testing.T) {
	h := newControlHistory(t)
	put := func(items, size int) command {
		c := &StatementPut{make([]StatementItem, items)}
		c.Items[0].Statement = make([]byte, size)
		return c
	}
	for i, step := range []struct {
		command
		accepted bool
	}{
		{&Raise{levelStatements - 1}, true}, {put(1, 1), false}, {&Raise{levelStatements}, true},
		{put(MaxStatementItems, MaxStatementBytes), true},
		{put(MaxStatementItems+1, 1), false}, {put(1, MaxStatementBytes+1), false},
		{&TitleWithdraw{Principal: "ann", Subject: "ann"}, false}, {&Raise{levelWithdrawals}, true},
		{&TitleWithdraw{Principal: "ann", Subject: "ann"}, true},
	} {
		if got := h.apply(step.command); (got == "ok\n") != step.accepted {
			t.Errorf("step %d: %s", i, got)
		}
	}
}

// Random writes, deletions and erasures of subjects leave the rows that a map has, also after a restart.
func TestStatementsFollowTheCommands(t *testing.T) {
	h, random := newControlHistory(t), rand.New(rand.NewPCG(1, 2))
	h.apply(&Raise{Level})
	subjects, want := []string{"ann", "ann2", "ann.lee", ""}, map[storage.StatementID]string{}
	for i := range 300 {
		var c command
		if subject := subjects[random.IntN(3)]; random.IntN(8) == 0 {
			c = &Forget{Principal: "operator/root", Subject: subject}
			maps.DeleteFunc(want, func(id storage.StatementID, _ string) bool {
				return [16]byte(id[:]) == storage.Hash16(subject)
			})
		} else {
			put := new(StatementPut)
			for range random.IntN(6) {
				text := fmt.Append(nil, random.IntN(5))
				item := StatementItem{storage.NewStatementID(subjects[random.IntN(4)], text), text}
				if want[item.ID] = string(text); random.IntN(3) == 0 {
					item.Statement = nil
					delete(want, item.ID)
				}
				put.Items = append(put.Items, item)
			}
			c = put
		}
		if code := h.apply(c); code != "ok\n" {
			t.Fatalf("step %d: %s", i, code)
		}
		if i%50 == 0 {
			h.open()
		}
		got := map[storage.StatementID]string{}
		err := h.c.reader.Statements(nil, func(id storage.StatementID, b []byte) error {
			got[id] = string(b)
			return nil
		})
		if err != nil || !maps.Equal(got, want) {
			t.Fatalf("step %d: %d statements, want %d: %v", i, len(got), len(want), err)
		}
	}
}
