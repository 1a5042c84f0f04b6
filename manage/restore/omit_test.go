package restore

import (
	"fmt"
	"strings"
	"testing"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/storage"
)

func TestSelectorsMatchOnlyTheirEntries(t *testing.T) {
	var all []noderestore.LedgerItem
	var names []string
	for i, by := range []string{"ann", "eve", "ann", "eve", "x\n\x1b[A"} {
		entry := storage.LedgerEntry{Principal: by}
		all = append(all, noderestore.LedgerItem{ID: storage.LedgerID{byte(i)}, Entry: entry})
		names = append(names, fmt.Sprint("#", i), all[i].ID.Name())
	}
	for selectors, want := range map[string]string{
		"#2": "2", "#1..#3": "123", "#1..#1": "1", "by=eve": "13", "#4,by=eve,#1": "134",
		"": "", "..": "", "#1..": "", "#3..#1": "", "#1,by=bob": "", "by=ann..#3": "", "01": "",
	} {
		selected, err := selectEntries(all, strings.Split(strings.NewReplacer(names...).Replace(selectors), ","))
		got := ""
		for _, item := range selected {
			got += fmt.Sprint(item.ID[0])
		}
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q selects %q, %v; want %q", selectors, got, err, want)
		}
	}
	if text := api.Text(DescribeEntries(all)); strings.Count(text, "\n") != 1+len(all) {
		t.Errorf("an entry has forged a line:\n%s", text)
	}
}

func TestRepeatedEntriesAreNamed(t *testing.T) {
	all := make([]noderestore.LedgerItem, 3)
	for i := range all {
		all[i].ID[0] = byte(i)
		all[i].State = noderestore.LedgerApplies
		all[i].Entry.TimeMillis = int64(i)
		all[i].Entry.Mailbox[0] = byte(i % 2)
	}
	if twins := findRepeatedEntries(all, all[:1]); len(twins) != 1 || twins[0] != all[2] {
		t.Errorf("%+v", twins)
	}
}

func TestOmissionNeedsTheCodeOfItsList(t *testing.T) {
	env := Env{Warn: func(string) {}}
	entries := []noderestore.LedgerItem{{ID: storage.LedgerID{1}}, {ID: storage.LedgerID{2}}}
	unconfirmed := Omission{}.ConfirmEntries(env, entries[:1])
	if unconfirmed == nil {
		t.Fatal("an entry is omitted without a code")
	}
	_, code, _ := strings.Cut(fail.Explain(unconfirmed).Hint, "--confirm-omit ")
	if err := (Omission{Code: code}).ConfirmEntries(env, entries[:1]); err != nil {
		t.Errorf("the printed code is refused: %v", err)
	}
	if (Omission{Code: code}).ConfirmEntries(env, entries) == nil {
		t.Error("the code also confirms an entry that has come since")
	}
}
