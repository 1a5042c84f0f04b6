package doctor

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

func TestReachedQuotaNamesWhatUsesIt(t *testing.T) {
	m := &Mailbox{Shown: client.Mailbox{Name: "orders", Owner: "ann", RecordVersion: 1}}
	m.Name, m.Troubles = "orders", wire.TroubleFull
	m.SetQuotaReached(1000)
	m.FindSpaceUses(func(yield func(client.Mailbox, error) bool) {
		yield(client.Mailbox{Name: "files", Owner: "ann", Bytes: 300, UploadBytes: 200, Dead: 1}, nil)
		yield(client.Mailbox{Name: "foreign", Owner: "bob", Bytes: 900, Ready: 1}, nil)
		yield(client.Mailbox{Name: "log", Owner: "ann", Bytes: 600, RetainedBytes: 600}, nil)
	})
	const want = "stores 600 B of retained messages in log, 200 B of unfinished uploads in files, " +
		"100 B of dead letters in files, at least 100 B in other mailboxes"
	if got := Explain(m)[0]; !strings.HasSuffix(got.Evidence, want) || !strings.Contains(got.Next, "log keep-bytes") {
		t.Errorf("explained %+v", got)
	}

	f := healthy()
	f.Troubled = &client.Survey{Counts: map[wire.Troubles]uint64{m.Troubles: 2}, First: []client.Condition{m.Condition}}
	if all := Diagnose(f); len(all) != 1 || !strings.Contains(all[0].Evidence, "storage quota") {
		t.Errorf("found %+v", all)
	}
}
