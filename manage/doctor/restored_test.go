package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
)

func TestRestoreIsUnfinishedUntilItIsDone(t *testing.T) {
	f := healthy()
	b := &admin.Backups{ToDo: []string{"backups", "operator.listen"}}
	f.Status.Backups = b
	has := func(node int) func() {
		return func() { f.Status.Nodes[node].Info.SetOmitted([]string{"zone", "operator.listen"}) }
	}
	for i, step := range []struct {
		change   func()
		warnings int
		says     string
	}{
		{func() {}, 2, "init --to DESTINATION --recipient A"},
		{func() { b.Recipients = []string{"a", "b"} }, 2, "sealmq backup finish"},
		{func() { b.Signer = "0a" }, 2, "sealmq backup schedule"},
		{func() { b.Schedule.Every = time.Hour }, 1, "not set up on n1, n2, n3."},
		{has(0), 1, "not set up on n2, n3."},
		{func() { f.Status.Nodes[2].Info = nil }, 1, "not set up on n2."},
		{has(1), 0, ""},
	} {
		step.change()
		warnings, text := 0, ""
		for _, found := range Diagnose(f) {
			if found.ID == "restore_unfinished" && found.Severity == Warning {
				warnings, text = warnings+1, text+found.Evidence+"\n"+found.Next+"\n"
			}
		}
		if warnings != step.warnings || !strings.Contains(text, step.says) {
			t.Errorf("%d: %s", i, text)
		}
	}
}

// "backup init" alone would leave the kit, the renewals and the jobs undone, and does not recognize a rehearsal.
func TestRestoredClusterGetsOneAdviceOnItsBackups(t *testing.T) {
	for want, b := range map[string]admin.Backups{
		FinishRestore:                     {ToDo: []string{"backups"}, Recipients: []string{"a", "b"}},
		InitWithRecipients("DESTINATION"): {ToDo: []string{"backups"}},
		"sealmq backup init":              {Recipients: []string{"a", "b"}}, // The warning was dismissed.
	} {
		f := healthy()
		b.Restored, f.Status.Backups = time.Now(), &b
		advice := map[string]bool{}
		for _, found := range Diagnose(f) {
			if found.ID == "no_backups" || found.ID == "restore_unfinished" {
				advice[found.Next] = true
			}
		}
		if len(advice) != 1 || !advice[want] {
			t.Errorf("the advice is %v instead of %s", advice, want)
		}
	}
}
